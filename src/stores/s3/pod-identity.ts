/**
 * Gets temporary keys from the agent of EKS Pod Identity. The only address is the one in POD_IDENTITY_VARIABLE: there
 * is no default, and redirects are not followed. No message quotes the token, the path or the response.
 * AWS's credential providers can do the same, but they are an optional package.
 */
import * as http from 'node:http';
import * as https from 'node:https';
import { StoreError } from '../../base/store.ts';
import { UsageError } from '../../base/usage-error.ts';
import { readTextFile } from '../../config/text-file.ts';
import { isKeyText, type Variable } from './credentials.ts';
import type { KeyIssuer, TemporaryKeys } from './renewed-keys.ts';

export const POD_IDENTITY_VARIABLE = 'AWS_CONTAINER_CREDENTIALS_FULL_URI';
const TOKEN_VARIABLE = 'AWS_CONTAINER_AUTHORIZATION_TOKEN';
const TOKEN_FILE_VARIABLE = 'AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE';

const RESPONSE_MS_MAX = 10_000;
const RESPONSE_BYTES_MAX = 64 * 1024;

export class PodIdentity implements KeyIssuer {
  readonly name: string;
  readonly #url: URL;
  readonly #variable: Variable;

  /** Sends no request. @throws UsageError */
  constructor(address: string, variable: Variable) {
    const url = URL.canParse(address) ? new URL(address) : undefined;
    if (url === undefined || !/^https?:$/.test(url.protocol)) {
      throw new UsageError(`${POD_IDENTITY_VARIABLE} must be a URL that begins with http:// or https://`);
    }
    this.#url = url;
    this.#variable = variable;
    this.name = `${url.host} (${POD_IDENTITY_VARIABLE})`;
  }

  async issue(signal?: AbortSignal): Promise<TemporaryKeys> {
    return keysIn(await this.#request(signal));
  }

  async #request(signal?: AbortSignal): Promise<string> {
    const transport = this.#url.protocol === 'https:' ? https : http;
    const outgoing = transport.get(this.#url, { agent: false, headers: this.headers(), signal });
    let timer: NodeJS.Timeout | undefined;
    try {
      return await new Promise((resolve, reject) => {
        timer = setTimeout(() => reject(new Error(`no response within ${RESPONSE_MS_MAX} ms`)), RESPONSE_MS_MAX);
        outgoing.on('error', reject).on('response', (incoming) => bodyOf(incoming).then(resolve, reject));
      });
    } finally {
      clearTimeout(timer);
      outgoing.destroy();
    }
  }

  /** Reads the token each time, because Kubernetes rotates it. @throws UsageError, LogError INVALID */
  headers(): http.OutgoingHttpHeaders {
    const file = this.#variable(TOKEN_FILE_VARIABLE);
    const token = file === undefined ? this.#variable(TOKEN_VARIABLE) : readTextFile(file, TOKEN_FILE_VARIABLE).trim();
    if (token === undefined) return {};
    if (/^[ -~]+$/.test(token)) return { authorization: token };
    throw new UsageError(`the token in ${file ?? TOKEN_VARIABLE} must be one line of ASCII text`);
  }
}

async function bodyOf(incoming: http.IncomingMessage): Promise<string> {
  const { statusCode: status = 0 } = incoming;
  if (status === 429 || status >= 500) throw new StoreError('unavailable', `status ${status}`);
  if (status !== 200) throw new StoreError('refused', `status ${status}. Check the role of the pod's service account`);
  let body = '';
  for await (const chunk of incoming.setEncoding('latin1')) {
    body += chunk;
    if (body.length > RESPONSE_BYTES_MAX) throw new StoreError('refused', 'the response is too large');
  }
  return body;
}

function keysIn(body: string): TemporaryKeys {
  let fields: Readonly<Record<string, unknown>>;
  try {
    fields = JSON.parse(body) ?? {};
  } catch {
    // The parser's error would quote the keys.
    throw new StoreError('refused', 'the response is not JSON');
  }
  const text = (name: string): string => {
    const value = fields[name];
    if (typeof value === 'string' && isKeyText(value)) return value;
    throw new StoreError('refused', `the response has no valid ${name}`);
  };
  const keys = {
    accessKeyId: text('AccessKeyId'),
    secretAccessKey: text('SecretAccessKey'),
    sessionToken: text('Token'),
  };
  const expiresAtMs = Date.parse(text('Expiration'));
  if (expiresAtMs > Date.now()) return { keys, expiresAtMs };
  throw new StoreError('unavailable', 'the Expiration of the keys is not a time in the future');
}

/** Signatures as Standard Webhooks defines them: HMAC-SHA256 over id, time and body, in base64. */
import { createHmac } from 'node:crypto';
import { LogError } from '../../protocol/index.ts';

const PREFIX = 'whsec_';
const SECRET_BYTES_MIN = 24;
const SECRET_BYTES_MAX = 64;

/** @throws LogError INVALID, whose message does not contain the secret. */
export function secretOf(text: string): Uint8Array {
  const base64 = typeof text === 'string' && text.startsWith(PREFIX) ? text.slice(PREFIX.length) : '';
  const secret = Buffer.from(base64, 'base64');
  // Buffer skips what is not base64.
  const isWhole = secret.toString('base64').replace(/=+$/, '') === base64.replace(/=+$/, '');
  if (isWhole && secret.length >= SECRET_BYTES_MIN && secret.length <= SECRET_BYTES_MAX) return secret;
  const size = `${SECRET_BYTES_MIN} to ${SECRET_BYTES_MAX} bytes in base64`;
  throw new LogError('INVALID', `A secret of a webhook is ${PREFIX} and ${size}.`);
}

/** One signature for each secret. */
export function signatureOf(
  secrets: readonly Uint8Array[],
  { id, timestamp, body }: { readonly id: string; readonly timestamp: number; readonly body: Uint8Array },
): string {
  const signed = secrets.map((secret) => {
    return `v1,${createHmac('sha256', secret).update(`${id}.${timestamp}.`).update(body).digest('base64')}`;
  });
  return signed.join(' ');
}

/** An HTTP client that knows only docs/openapi.json, and checks each request and response against it. */
import { readFileSync } from 'node:fs';
import { Ajv2020 } from 'ajv/dist/2020.js';
import { expect } from 'vitest';
import type { Parameter } from '../../house/openapi/endpoints.ts';
import type { Answer } from './test-http.ts';

interface Message {
  readonly content?: Readonly<Record<string, { readonly schema: { readonly properties?: object } }>>;
}

interface Operation {
  readonly operationId: string;
  readonly parameters?: readonly Parameter[];
  readonly requestBody?: Message & { readonly required: boolean };
  readonly responses: Readonly<Record<string, Message>>;
}

interface Document {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: {
    readonly responses: { readonly Error: Message };
    readonly schemas: Readonly<Record<string, object>>;
  };
}

export const DOCUMENT_TEXT: string = readFileSync('docs/openapi.json', 'utf8');

type Endpoint = Operation & { readonly method: string; readonly path: string };

/** A document in which no object allows further fields, so that an undocumented field fails a test. */
class ClosedDocument {
  readonly endpoints: readonly Endpoint[];
  readonly error: Message;
  readonly #ajv: Ajv2020;

  constructor(text: string) {
    const { paths, components }: Document = JSON.parse(text.replaceAll('#/components/schemas/', ''), (_, value) =>
      value?.properties === undefined ? value : { ...value, additionalProperties: false },
    );
    this.endpoints = Object.entries(paths).flatMap(([path, methods]) =>
      Object.entries(methods).map(([method, operation]) => ({ method: method.toUpperCase(), path, ...operation })),
    );
    this.error = components.responses.Error;
    this.#ajv = new Ajv2020({ schemas: components.schemas, allErrors: true, validateFormats: false });
  }

  endpoint(name: string): Endpoint | undefined {
    return this.endpoints.find(({ operationId }) => operationId === name);
  }

  expectValid(schema: object | undefined, value: unknown, what: string): void {
    if (schema === undefined) throw new Error(`${what} is not documented`);
    this.#ajv.validate(schema, value);
    const errors = this.#ajv.errors?.map(
      ({ instancePath, message, params }) => `${instancePath} ${message} ${JSON.stringify(params)}`,
    );
    expect.soft(errors?.join('; '), what).toBeUndefined();
  }
}

const DOCUMENT = new ClosedDocument(DOCUMENT_TEXT);
export const ENDPOINTS: readonly Endpoint[] = DOCUMENT.endpoints;

export class CheckedClient {
  /** The operations that have had a response with a documented status of success. */
  readonly succeeded: Set<string> = new Set();
  readonly #url: string;

  constructor(url: string) {
    this.#url = url;
  }

  /** @param fields The parameters, and the fields of the body. */
  async send(
    name: string,
    fields: Readonly<Record<string, unknown>> = {},
    more: Record<string, string> = {},
  ): Promise<Pick<Answer, 'status' | 'json'>> {
    const endpoint = DOCUMENT.endpoint(name)!;
    const { method, parameters = [], requestBody, responses } = endpoint;
    const headers = new Headers({ 'content-type': 'application/json', ...more });
    const query = new URLSearchParams();
    const body = { ...fields };
    for (const { name: field, in: place, required, schema } of parameters) {
      if (fields[field] === undefined && required !== true) continue;
      DOCUMENT.expectValid(schema, fields[field], `the parameter ${field} of ${name}`);
      if (place !== 'path') (place === 'query' ? query : headers).set(field, String(fields[field]));
      delete body[field];
    }
    const hasBody = Object.keys(body).length > 0 || requestBody?.required === true;
    if (hasBody) DOCUMENT.expectValid(requestBody?.content?.['application/json']?.schema, body, `the body of ${name}`);
    const path = endpoint.path.replace(/{(\w+)}/g, (_, field) => encodeURIComponent(String(fields[field])));
    const response = await fetch(`${this.#url}${path}?${query}`, {
      method,
      headers,
      body: hasBody ? JSON.stringify(body) : null,
    });
    const { ok, status } = response;
    const [type = ''] = response.headers.get('content-type')?.split(';') ?? [];
    const text = await response.text();
    const json = /[/+]json$/.test(type) ? JSON.parse(text) : text;
    const documented = ok ? responses[status] : DOCUMENT.error;
    if (status === 204) expect(documented, name).toEqual({ description: 'No Content' });
    else DOCUMENT.expectValid(documented?.content?.[type]?.schema, json, `the response ${status} (${type}) of ${name}`);
    if (ok) this.succeeded.add(name);
    return { status, json };
  }
}

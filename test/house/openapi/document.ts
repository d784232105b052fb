/** Assembles the OpenAPI document. */
import { STATUS_CODES } from 'node:http';
import { VERSION } from '../../../src/base/version.ts';
import { PROBLEM_TYPE } from '../../../src/server/http/problem.ts';
import { PERMISSIONS } from '../permissions.ts';
import { type Content, type Endpoint, endpointsOf } from './endpoints.ts';
import type { Schemas } from './schemas.ts';

export function documentOf(schemas: Schemas): object {
  const endpoints = endpointsOf(schemas);
  const paths: Record<string, object> = {};
  for (const endpoint of endpoints) {
    const [method, path] = endpoint.http.replace(/:(\w+)/g, '{$1}').split(' ') as [string, string];
    paths[path] = { ...paths[path], [method.toLowerCase()]: operationOf(endpoint) };
  }
  return {
    openapi: '3.1.0',
    info: {
      title: 'logdrive',
      version: VERSION,
      description:
        'The HTTP API of a durable, replicated log and job queue. Every node accepts every request. Later releases may add fields to responses.',
      license: { name: 'MIT', identifier: 'MIT' },
    },
    servers: [{ url: '/', description: 'The client port of any node.' }],
    // A cluster without users needs no token.
    security: [{ token: [] }, {}],
    tags: [...new Set(endpoints.map(({ tag }) => tag))].map((name) => ({ name })),
    paths,
    components: {
      securitySchemes: { token: { type: 'http', scheme: 'bearer' } },
      responses: { Error: { description: 'An error.', content: mediaOf({ [PROBLEM_TYPE]: schemas.responses.error }) } },
      schemas: schemas.components,
    },
  };
}

function operationOf({
  name,
  tag,
  summary,
  remark,
  permission,
  parameters,
  body,
  isBodyOptional,
  responses,
}: Endpoint): object {
  const needs = permission === undefined ? 'It needs no token.' : `Permission: ${PERMISSIONS[permission]}.`;
  const successes = Object.entries(responses).map(([status, content]) => [
    status,
    { description: STATUS_CODES[status], content: mediaOf(content) },
  ]);
  return {
    operationId: name,
    tags: [tag],
    summary,
    description: remark === undefined ? needs : `${remark} ${needs}`,
    security: permission === undefined ? [] : undefined,
    parameters,
    requestBody: body && { required: isBodyOptional !== true, content: mediaOf(body) },
    responses: { ...Object.fromEntries(successes), default: { $ref: '#/components/responses/Error' } },
  };
}

function mediaOf(content: Content): object | undefined {
  const types = Object.entries(content).map(([type, schema]) => [type, { schema }]);
  return types.length === 0 ? undefined : Object.fromEntries(types);
}

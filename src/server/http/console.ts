/**
 * Serves the three built files of the console, which are read once at startup. No part of a request is used as a file
 * path. The console has no permissions of its own: it uses the same API as any other client.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { gzip, type ZlibOptions } from 'node:zlib';
import { hasProxyHeader } from '../socket/identity.ts';
import type { OriginRule } from '../socket/origin.ts';
import type { HttpRequest, OpenRoute } from './exchange.ts';
import { acceptedOf, hasTag } from './values.ts';

/** Compression runs in the thread pool, so that it does not delay appends. */
const compress = promisify<Buffer, ZlibOptions, Buffer>(gzip);
/** Each file is compressed only once, so the smallest output is worth its time. */
export const CONSOLE_GZIP: ZlibOptions = { level: 9, memLevel: 9 };

export const CONSOLE_PATH = '/console/';
/** The relative paths of dist/console from the files of a bundle, its chunks, dist/src, and the sources. */
const FOLDERS = ['../console/', '../../console/', '../../../console/', '../../../dist/console/'];
const FILES = {
  '': { name: 'index.html', type: 'text/html; charset=utf-8' },
  'app.js': { name: 'app.js', type: 'text/javascript; charset=utf-8' },
  'app.css': { name: 'app.css', type: 'text/css; charset=utf-8' },
} as const;

const HEADERS = {
  // Browsers revalidate on every load, and download a file only if its ETag has changed.
  'cache-control': 'no-cache',
  'referrer-policy': 'no-referrer',
} as const;

/** The page may call its own node and the `others`, which are origins. */
function policyFor(others: readonly string[]): string {
  const sources = others.flatMap((origin) => {
    const { protocol, hostname, port } = new URL(origin);
    // A policy cannot name an IPv6 address or a host with an underscore, so it names only the port of such a node.
    const source = `${protocol}//${/^[a-z\d.-]+$/.test(hostname) ? hostname : '*'}${port && `:${port}`}`;
    return [source, source.replace(/^http/, 'ws')];
  });
  return [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "img-src 'self'",
    ["connect-src 'self'", ...new Set(sources)].join(' '),
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    "require-trusted-types-for 'script'",
  ].join('; ');
}

/** The other members. A page behind a proxy gets none: they would refuse it, and their addresses may be private. */
function othersFor({ headers, raw }: HttpRequest, { memberOrigins }: OriginRule): readonly string[] {
  const members = memberOrigins('encrypted' in raw.socket);
  const others = members.filter((origin) => new URL(origin).host !== headers.host?.toLowerCase());
  return others.length < members.length && !hasProxyHeader(headers) ? others : [];
}

/** Returns the console's routes, or none if the build has no console. */
export function consoleRoutes(rule: OriginRule): readonly OpenRoute[] {
  // An application's CommonJS bundle has neither this URL nor the files.
  if (import.meta.url === undefined) return [];
  const folder = FOLDERS.map((path) => fileURLToPath(new URL(path, import.meta.url))).find((path) =>
    existsSync(`${path}${FILES['app.js'].name}`),
  );
  if (folder === undefined) return [];
  const files = Object.entries(FILES).map(([path, { name, type }]) => {
    const url = `${CONSOLE_PATH}${path}`;
    const content = readFileSync(`${folder}${name}`);
    const etag = `"${createHash('sha256').update(content).digest('base64url')}"`;
    let compressed: Promise<Buffer> | undefined;
    const show: OpenRoute['show'] = async (request, reply) => {
      const policy = policyFor(othersFor(request, rule));
      reply.headers({ ...HEADERS, 'content-security-policy': policy, etag, vary: 'accept-encoding' });
      if (hasTag(request.headers['if-none-match'], etag)) return reply.code(304).send();
      reply.type(type);
      const coding = acceptedOf(String(request.headers['accept-encoding']), 'identity', ['gzip']);
      if (coding === 'identity') return reply.send(content);
      compressed ??= compress(content, CONSOLE_GZIP);
      return reply.header('content-encoding', 'gzip').send(await compressed);
    };
    return { url, show };
  });
  // The redirect is relative, because a proxy may serve the node below a path.
  const entries = ['/', CONSOLE_PATH.slice(0, -1)];
  const show: OpenRoute['show'] = (_request, reply) => reply.code(302).header('location', CONSOLE_PATH.slice(1)).send();
  return [...entries.map((url) => ({ url, show })), ...files];
}

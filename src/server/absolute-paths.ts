/** Resolves the paths of a configuration once, so that a later change of the working directory moves nothing. */
import { isAbsolute, resolve, sep } from 'node:path';
import type { Config } from '../config/config.ts';

export function withAbsolutePaths(config: Config): Config {
  const { storage, dataDir, tls, archive } = config;
  return {
    ...config,
    dataDir: storage === 'disk' ? absolute(dataDir) : dataDir,
    tls: {
      ...tls,
      ...(tls.dir !== undefined && { dir: absolute(tls.dir) }),
      ...(tls.clientDir !== undefined && { clientDir: absolute(tls.clientDir) }),
    },
    archive: { ...archive, ...(archive.credentials !== undefined && { credentials: absolute(archive.credentials) }) },
  };
}

/** The result has slashes, which storage expects, and no slash at its end. */
function absolute(path: string): string {
  if (sep !== '/') return resolve(path).replaceAll(sep, '/');
  // resolve() would also remove `link/..`, which leads to the parent of the link's target.
  const names = (isAbsolute(path) ? path : `${resolve()}/${path}`).split('/');
  return `/${names.filter((name) => name !== '' && name !== '.').join('/')}`;
}

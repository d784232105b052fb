/**
 * Every type that the previous release exports is still exported by the build, with its methods, options and fields.
 */
import { spawnSync } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { hasReleased, MODULE_PATHS, Released } from '../support/released.ts';
import { ReleasedTypes } from './support/interfaces.ts';

/** The members that this release removes on purpose. Each has an upgrade note. */
const REMOVED: readonly string[] = [];

/** One line for each type, which compiles if the type has these members. */
function checksOf(released: Released): readonly string[] {
  const types = new ReleasedTypes(released);
  return released.modules.flatMap((module) =>
    types.exportedBy(`${MODULE_PATHS[module]}.ts`).map(({ name, typeParameters, members }) => {
      const parameters = typeParameters === 0 ? '' : `<${Array(typeParameters).fill('any').join(', ')}>`;
      const today = `import(${JSON.stringify(resolve('dist', `${MODULE_PATHS[module]}.js`))}).${name}${parameters}`;
      const kept = members.filter((member) => !REMOVED.includes(`${name}.${member}`));
      return `{ type Check = Pick<${today}, ${kept.map((member) => `'${member}'`).join(' | ') || 'never'}>; }`;
    }),
  );
}

test.runIf(hasReleased)('the released types exist, with their members', async () => {
  // Below node_modules, where the compiler finds the types of Node.js.
  const dir = await mkdtemp(resolve('node_modules/.cache/released-types-'));
  onTestFinished(() => rm(dir, { recursive: true }));
  const checks = checksOf(await Released.build());
  expect(checks.join('\n')).toMatch(/\.Topic<any, any.*'appendBatch'/);
  await writeFile(join(dir, 'checks.mts'), [...checks, 'export {};'].join('\n'));
  const compilerOptions = { module: 'nodenext', strict: true, noEmit: true, skipLibCheck: true, types: ['node'] };
  await writeFile(join(dir, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: ['checks.mts'] }));
  const { status, stdout } = spawnSync(resolve('node_modules/.bin/tsc'), ['-p', dir], { encoding: 'utf8' });
  expect({ status, stdout }).toEqual({ status: 0, stdout: '' });
});

import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

test('the script `main-job` starts, and gets its records back from every node', async () => {
  const { scripts } = JSON.parse(await readFile('package.json', 'utf8')) as { scripts: Record<string, string> };
  // Other tests are running the build that it would replace.
  const script = scripts['main-job']!.replace('npm run --silent build && ', '');
  const { stdout } = await promisify(execFile)('sh', ['-c', `${script} 300`]);
  expect(stdout).toMatch(/^300 packages.*The same bytes came back from every node\.\n$/s);
});

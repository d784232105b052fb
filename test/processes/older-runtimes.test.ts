/** What a runtime without zlib.crc32c() gets: an older Node.js, Bun or Deno. */
import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';

function run(program: string) {
  const { status, stdout, stderr } = spawnSync(process.execPath, ['-e', program], { encoding: 'utf8' });
  return { status, stdout, stderr };
}

function launchOn(version: string) {
  return run(`
    Object.defineProperty(process.versions, 'node', { value: '${version}' });
    process.argv = [process.execPath, 'logdrive', '--version'];
    require('./bin/launch.cjs');`);
}

test.each(['24.19.0', '26.2.0', '26.13.1'])('the command refuses Node.js %s', (version) => {
  const stderr = `logdrive: this is Node.js ${version}; install Node.js 26.14 or newer\n`;
  expect(launchOn(version)).toEqual({ status: 1, stdout: '', stderr });
});

test.each(['26.14.0', '27.0.0'])('the command runs on Node.js %s', (version) => {
  expect(launchOn(version)).toMatchObject({ status: 0, stderr: '' });
});

test.each([
  ['logdrive', 'createBroker({ storage: "memory", listen: false })'],
  ['logdrive/testing', 'testBroker()'],
])('%s loads without the checksum, and refuses to start a broker', (entry, call) => {
  const { stdout, stderr } = run(`
    delete require('node:zlib').crc32c;
    import('${entry}').then((module) => module.${call}.catch((error) => console.log(String(error))));`);
  expect(stderr).toBe('');
  expect(stdout).toMatch(/^ConfigError: .*use Node\.js 26\.14 or newer\n$/);
});

/**
 * The program behind .ci/verdicts. It prints `STAGE CONTENTS EDITS` for each stage in its arguments: a hash of the
 * stage's inputs, whether committed or not, and a hash that changes with each edit of them, even if the edit is undone.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { StageInputs, withoutComments } from './stage-inputs.ts';

const listed = execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], {
  encoding: 'utf8',
  maxBuffer: 2 ** 26,
});
const files = [...new Set(listed.split('\0'))].filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile());
const inputs = new StageInputs(files.sort());

for (const stage of process.argv.slice(2)) {
  const contents = createHash('sha256');
  const edits = createHash('sha256');
  for (const { path, ignoresComments } of inputs.of(stage)) {
    const { mode, mtimeMs } = statSync(path);
    const content = ignoresComments ? withoutComments(readFileSync(path, 'utf8')) : readFileSync(path);
    const isExecutable = (mode & 0o100) !== 0;
    contents.update(`${path}\0${isExecutable} ${content.length}\0`).update(content);
    edits.update(`${path}\0${mtimeMs}\0`);
  }
  process.stdout.write(`${stage} ${contents.digest('hex')} ${edits.digest('hex')}\n`);
}

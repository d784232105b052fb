/**
 * Holds back what the product writes to stderr, such as a failed job, and prints it only if the test fails. Warnings of
 * Node.js stay visible, because they report leaks.
 */
import { beforeEach } from 'vitest';

const { stderr } = process;
// From the prototype, because this file runs again before each test file.
const write = (Object.getPrototypeOf(stderr) as typeof stderr).write;
let captured = '';

stderr.write = (chunk: string | Uint8Array, ...rest: unknown[]): boolean => {
  const text = Buffer.from(chunk).toString();
  if (text.startsWith(`(node:${process.pid})`)) return Reflect.apply(write, stderr, [chunk, ...rest]);
  captured += text;
  const onWritten = rest.at(-1);
  if (typeof onWritten === 'function') process.nextTick(onWritten);
  return true;
};

beforeEach(({ onTestFailed }) => {
  captured = '';
  onTestFailed(() => {
    if (captured !== '') console.error(captured);
  });
});

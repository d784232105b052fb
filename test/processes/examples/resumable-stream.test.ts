/** docs/examples/resumable-stream.mjs as a library, where users of resumable-stream have surprises. */
import { resolve } from 'node:path';
import type { ResumableStreamContext } from 'resumable-stream/generic';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

interface Context extends ResumableStreamContext {
  stop(id: string): Promise<void>;
}

let broker: TestBroker;
let context: Context;
const errors: unknown[] = [];

beforeAll(async () => {
  broker = await testBroker();
  const { createResumableStreamContext } = await import(resolve('docs/examples/resumable-stream.mjs'));
  context = createResumableStreamContext({ client: broker.client(), onError: (error: unknown) => errors.push(error) });
});
afterAll(() => broker.stop());

async function allOf(stream: ReadableStream<string> | null | undefined): Promise<string> {
  let text = '';
  for await (const chunk of stream!) text += chunk;
  return text;
}

function sourceOf(chunks: readonly string[], failure?: Error): ReadableStream<string> {
  const rest = chunks.values();
  return new ReadableStream({
    pull(controller) {
      const { done, value } = rest.next();
      if (!done) controller.enqueue(value);
      else if (failure !== undefined) controller.error(failure);
      else controller.close();
    },
  });
}

const never = (): never => {
  throw new Error('this text exists');
};

test('a text without characters ends', async () => {
  expect(await context.hasExistingStream('empty')).toBe(null);
  expect(await context.resumeExistingStream('empty')).toBe(undefined);
  expect(await allOf(await context.createNewResumableStream('empty', () => sourceOf([])))).toBe('');
  expect(await context.hasExistingStream('empty')).toBe('DONE');
  expect(await allOf(await context.resumableStream('empty', never))).toBe('');
});

test('a long text comes whole, and from any character on', async () => {
  // Larger than a record, and with a character of two units at the border of its parts.
  const chunks = ['a'.repeat(99_999), '\u{1f600}', '\\"\n\u0000'.repeat(700_000), 'end'];
  const all = chunks.join('');
  const live = await context.createNewResumableStream('long', () => sourceOf(chunks));
  expect((await allOf(live)) === all).toBe(true);
  expect((await allOf(await context.resumeExistingStream('long'))) === all).toBe(true);
  expect(await allOf(await context.resumeExistingStream('long', all.length - 4))).toBe('\u0000end');
});

test('of many calls at a time one writes, and all read', async () => {
  let sources = 0;
  const make = (): ReadableStream<string> => {
    sources++;
    return sourceOf(['one', ' ', 'source']);
  };
  const streams = await Promise.all(Array.from({ length: 8 }, () => context.resumableStream('shared', make)));
  expect(await Promise.all(streams.map(allOf))).toEqual(Array(8).fill('one source'));
  expect(sources).toBe(1);
  await expect(context.createNewResumableStream('shared', make)).rejects.toMatchObject({ code: 'CLOSED_STREAM' });
  expect(sources).toBe(1);
});

test('the writing continues when all readers leave, and ends when it is stopped', async () => {
  let sent = 0;
  let isCancelled = false;
  const source = new ReadableStream<string>({
    async pull(controller) {
      await new Promise((next) => setTimeout(next, 5));
      controller.enqueue(`${sent++} `);
    },
    cancel() {
      isCancelled = true;
    },
  });
  const reader = (await context.createNewResumableStream('endless', () => source))!.getReader();
  expect((await reader.read()).value).toMatch(/^0 /);
  await reader.cancel();
  const before = sent;
  await eventually(() => sent > before + 20, { what: 'more text' });
  const other = allOf(await context.resumeExistingStream('endless'));
  await context.stop('endless');
  const numbers = (await other).trim().split(' ').map(Number);
  expect(numbers).toEqual(numbers.map((_, at) => at));
  expect(numbers.length).toBeGreaterThan(before);
  await eventually(() => isCancelled, { what: 'the end of the source' });
  await context.stop('endless');
  expect(errors).toEqual([]);
});

test('readers see that a source failed, and the application gets its error', async () => {
  const failure = new Error('the model is away');
  const text = await context.createNewResumableStream('failed', () => sourceOf(['half'], failure));
  const reader = text!.getReader();
  expect(await reader.read()).toEqual({ done: false, value: 'half' });
  await expect(reader.read()).rejects.toThrow('broke off');
  expect(errors.splice(0)).toEqual([failure]);
});

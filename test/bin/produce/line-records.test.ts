import { describe, expect, test } from 'vitest';
import { type TextOptions, textFormat } from '../../../bin/commands/produce/line-formats.ts';
import { type LineFormat, type LineRecord, LineRecords } from '../../../bin/commands/produce/line-records.ts';
import { LogError } from '../../../src/client/index.ts';

const text = (bytes: Uint8Array | undefined): string | undefined => bytes && Buffer.from(bytes).toString('latin1');

class Sink {
  readonly records: { key?: string; value: string; partition?: number; headers?: unknown }[] = [];
  drains = 0;
  /** enqueue() returns false from this number of records on. */
  fullFrom = Number.POSITIVE_INFINITY;

  enqueue(record: LineRecord): boolean {
    const { key, value, ...rest } = record;
    this.records.push({ ...(key !== undefined && { key: text(key)! }), value: text(value)!, ...rest });
    return this.records.length < this.fullFrom;
  }

  async drained(): Promise<void> {
    this.drains++;
  }
}

const RECORD_BYTES_MAX = 10;

function formatOf(options: Partial<TextOptions> = {}): LineFormat {
  return textFormat({
    keySeparator: undefined,
    headers: [],
    partition: undefined,
    isCrlf: false,
    isWhole: false,
    recordBytesMax: RECORD_BYTES_MAX,
    onCarriageReturn: () => undefined,
    onCompressed: () => undefined,
    onNoKey: () => undefined,
    ...options,
  });
}

async function lines(input: string, options: Partial<TextOptions> = {}) {
  const sink = new Sink();
  const oversized: [number, number][] = [];
  const records = new LineRecords(sink, {
    format: formatOf(options),
    recordBytesMax: RECORD_BYTES_MAX,
    onRejected: ({ details }) => oversized.push([details.line!, details.actualBytes!]),
  });
  await records.push(Buffer.from(input, 'latin1'));
  records.end();
  return { sink, oversized, counts: records.counts };
}

describe('LineRecords', () => {
  test('creates a record for each line, including empty lines', async () => {
    const { sink, counts } = await lines('a\n\nb');
    expect(sink.records).toEqual([{ value: 'a' }, { value: '' }, { value: 'b' }]);
    expect(counts).toEqual({ records: 3, recordBytes: 2, rejected: 0, inputBytes: 4 });
  });

  test('reports the first line without the separator', async () => {
    const reported: number[] = [];
    const { sink } = await lines('a,1\nb;2\nc;3', {
      keySeparator: Buffer.from(','),
      onNoKey: (line) => reported.push(line),
    });
    expect(sink.records).toEqual([{ key: 'a', value: '1' }, { value: 'b;2' }, { value: 'c;3' }]);
    expect(reported).toEqual([2]);
  });

  test('splits key and value at the first separator', async () => {
    const { sink } = await lines('k:v:w\n:v\nk:\nplain\n', { keySeparator: Buffer.from(':') });
    expect(sink.records).toEqual([
      { key: 'k', value: 'v:w' },
      { key: '', value: 'v' },
      { key: 'k', value: '' },
      { value: 'plain' },
    ]);
    const { sink: wide } = await lines('a=>b\n', { keySeparator: Buffer.from('=>') });
    expect(wide.records).toEqual([{ key: 'a', value: 'b' }]);
  });

  test('removes the CR of CR LF only if isCrlf is set', async () => {
    const kept = await lines('a\r\nb\r\n');
    expect(kept.sink.records).toEqual([{ value: 'a\r' }, { value: 'b\r' }]);
    const { sink } = await lines(`k:v\r\r\n\r\nplain\n${'x'.repeat(10)}\r\n`, {
      isCrlf: true,
      keySeparator: Buffer.from(':'),
    });
    expect(sink.records).toEqual([
      { key: 'k', value: 'v\r' },
      { value: '' },
      { value: 'plain' },
      { value: 'x'.repeat(10) },
    ]);
  });

  test('creates one record from the whole input, even if it is empty', async () => {
    expect((await lines('a\r\n\nb\n', { isWhole: true })).sink.records).toEqual([{ value: 'a\r\n\nb\n' }]);
    expect((await lines('', { isWhole: true })).sink.records).toEqual([{ value: '' }]);
    expect((await lines('a\nb\n'.repeat(9), { isWhole: true })).oversized).toEqual([[1, 36]]);
  });

  test('adds headers and partition to every record', async () => {
    const headers = [{ key: 'h', value: Buffer.from('1') }];
    const { sink } = await lines('a\n', { headers, partition: 3 });
    expect(sink.records).toEqual([{ value: 'a', headers, partition: 3 }]);
  });

  test('rejects records over the limit; headers count, the separator does not', async () => {
    const value = 'x'.repeat(10);
    expect((await lines(`${value}\n${value}y\nb\n`)).oversized).toEqual([[2, 11]]);
    const keyed = await lines(`12345:12345\n12345:123456\n${value}y\n`, { keySeparator: Buffer.from(':') });
    expect(keyed.sink.records).toEqual([{ key: '12345', value: '12345' }]);
    expect(keyed.oversized).toEqual([
      [2, 12],
      [3, 11],
    ]);
    const headers = [{ key: 'ab', value: Buffer.from('c') }];
    const headed = await lines('1234567\n12345678\n', { headers });
    expect(headed.sink.records).toHaveLength(1);
    expect(headed.oversized).toEqual([[2, 11]]);
    expect(headed.counts).toMatchObject({ records: 1, rejected: 1 });
  });

  test('reports a record that the node rejects as too large; other failures are thrown', async () => {
    const oversized: number[] = [];
    const taken: string[] = [];
    let failure = new LogError('TOO_LARGE');
    const enqueue = ({ value }: LineRecord): boolean => {
      if (value.length > 2) throw failure;
      taken.push(text(value)!);
      return true;
    };
    const records = new LineRecords(
      { enqueue, drained: async () => undefined },
      {
        format: formatOf(),
        recordBytesMax: RECORD_BYTES_MAX,
        onRejected: ({ details }) => oversized.push(details.line!),
      },
    );
    await records.push(Buffer.from('a\nbbb\nc\n'));
    expect([taken, oversized]).toEqual([['a', 'c'], [2]]);
    expect(records.counts).toMatchObject({ records: 2, recordBytes: 2, rejected: 1 });
    failure = new LogError('CLOSED');
    await expect(records.push(Buffer.from('ddd\n'))).rejects.toThrow(failure);
  });

  test('waits once per chunk while the producer is full', async () => {
    const sink = new Sink();
    const records = new LineRecords(sink, {
      format: formatOf(),
      recordBytesMax: RECORD_BYTES_MAX,
      onRejected: () => expect.unreachable(),
    });
    await records.push(Buffer.from('a\nb\n'));
    expect(sink.drains).toBe(0);
    sink.fullFrom = 0;
    await records.push(Buffer.from('c\nd\n'));
    expect(sink.drains).toBe(1);
    sink.fullFrom = Number.POSITIVE_INFINITY;
    await records.push(Buffer.from('e\n'));
    expect(sink.drains).toBe(1);
  });
});

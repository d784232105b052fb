/** docs/internals/protocol.md is a specification: its tables and bytes are compared with the code. */
import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import * as protocol from '../../src/protocol/index.ts';
import { murmur2 } from '../../src/protocol/key-partition.ts';
import { MESSAGES } from '../../src/protocol/messages.ts';
import { bytesOfHex } from './support/golden.ts';

const DOCUMENT = readFileSync(new URL('../../docs/internals/protocol.md', import.meta.url), 'utf8');

/** The part under a heading, up to the next one. */
function section(heading: string): string {
  const start = DOCUMENT.indexOf(`\n${heading}\n`);
  if (start === -1) throw new Error(`docs/internals/protocol.md has no heading "${heading}"`);
  const body = DOCUMENT.slice(start + heading.length + 2);
  return body.slice(0, body.search(/^#|$(?![\s\S])/m));
}

/** Rows of the section's tables, header and rule left out. */
function rows(heading: string): string[][] {
  return [...section(heading).matchAll(/^\|(.*)\|$/gm)]
    .map((match) => match[1]!.split('|').map((cell) => cell.trim()))
    .filter((cells, at) => at > 0 && !cells[0]!.startsWith('---'));
}

function hexBlock(name: string): Uint8Array {
  const block = new RegExp(`^\`\`\`hex ${name}\n([\\s\\S]*?)^\`\`\``, 'm').exec(DOCUMENT);
  return bytesOfHex(block![1]!);
}

describe('docs/internals/protocol.md', () => {
  test('lists every kind with its number, sender, channel and payload', () => {
    const documented = rows('### 4.1 Kinds');
    const actual = Object.entries(MESSAGES).map(([name, { frame }]) => {
      const { number, sender, channel, payload } = frame;
      return [String(number), name, sender, channel, payload];
    });
    expect(documented).toEqual(actual);
  });

  test('allows exactly the kinds that there are', () => {
    const last = Math.max(...Object.values(MESSAGES).map(({ frame }) => frame.number));
    expect(section('## 2. Frame')).toContain(`1 to ${last} (section 4)`);
    expect(DOCUMENT).toContain(`A kind from ${last + 1} to 127`);
  });

  test('has right examples of the key hash, and names the header of markers', () => {
    const examples = rows('### 3.1 The partition of a key');
    expect(examples).toHaveLength(4);
    for (const [key, hash, partition] of examples) {
      const bytes = Buffer.from(key!.replaceAll('`', ''));
      expect([murmur2(bytes) >>> 0, protocol.partitionOfKey(bytes, 12)]).toEqual([Number(hash), Number(partition)]);
    }
    expect(section('### 3.2 Streams')).toContain(protocol.MARKER_HEADER);
  });

  test('gives each limit its value', () => {
    const documented = rows('## 7. Limits');
    expect(documented.length).toBeGreaterThan(10);
    for (const [name, value] of documented) {
      expect(Number(value!.replaceAll(',', '')), name).toBe((protocol as Record<string, unknown>)[name!]);
    }
  });

  test('lists the close codes', () => {
    const documented = Object.fromEntries(rows('## 8. Close codes').map(([code, name]) => [name, Number(code)]));
    expect(documented).toEqual(protocol.CLOSE_CODES);
  });

  test('names the version and the subprotocol', () => {
    expect(DOCUMENT).toContain(`# The logdrive protocol, version ${protocol.PROTOCOL_VERSION}\n`);
    expect(DOCUMENT).toContain(`\`${protocol.SUBPROTOCOL}\``);
  });

  test('shows an append byte for byte', () => {
    const bytes = hexBlock('append');
    const { channel, message, payload } = protocol.decodeFrame(bytes, 'client')!;
    expect(channel).toBe(0);
    expect(message).toEqual({
      kind: 'append',
      requestId: 1,
      topic: { name: 'greetings' },
      partition: 0,
      producer: { id: '000102030405060708090a0b0c0d0e0f', epoch: 0, sequence: 300 },
      redirect: false,
      timeoutMs: undefined,
    });
    const value = new TextEncoder().encode('hello');
    const batch = protocol.encodeRecordBatch([{ value }], {
      nowMs: 1_700_000_000_000,
      crc32c: protocol.crc32cPortable,
    });
    expect(payload).toEqual(batch);
    const [head] = protocol.encodeFrame(0, message, [batch]);
    expect(bytes).toEqual(Uint8Array.of(...head!, ...batch));
  });

  test('shows an ack byte for byte', () => {
    const bytes = hexBlock('ack');
    const message: protocol.Message = {
      kind: 'ack',
      requestId: 1,
      topicId: 7,
      partition: 0,
      baseOffset: 300,
      recordCount: 1,
      term: 2,
      appendTimeMs: 1_700_000_000_005,
      duplicate: false,
    };
    expect(protocol.decodeFrame(bytes, 'server')!.message).toEqual(message);
    expect(protocol.encodeFrame(0, message)).toEqual([bytes]);
  });
});

import { expect, test } from 'vitest';
import { MalformedBytes } from '../../src/base/byte-fields.ts';
import { decodeHead, defineCalls, encodeCall, serveCalls, WithBytes } from '../../src/cluster/index.ts';
import { LogError } from '../../src/protocol/index.ts';

const ANSWER = { answer: { form: 'text' }, isRepeatable: true } as const;
const CALLS = defineCalls(
  {
    plain: { method: 'forms', fields: {}, ...ANSWER },
    flagged: { method: 'forms', form: 'isSet', fields: { isSet: 'flag' }, ...ANSWER, isAbandonedOnDrain: true },
    counted: { method: 'forms', form: 'count', fields: { count: 'count' }, ...ANSWER },
    named: { method: 'forms', form: 'name', fields: { name: 'text' }, ...ANSWER },
    echo: { fields: {}, ...ANSWER, isAbandonedOnDrain: true },
    refusing: { form: 'isWanted', fields: { isWanted: 'flag' }, ...ANSWER },
  } as const,
  {},
);

const server = serveCalls(CALLS, {
  plain: () => ({ form: 'plain' }),
  flagged: () => ({ form: 'flagged' }),
  counted: async () => ({ form: 'counted' }),
  named: () => ({ form: 'named' }),
  echo: (_, bytes, from) => new WithBytes({ form: from }, [bytes, bytes]),
  refusing: () => {
    throw new LogError('NOT_LEADER');
  },
});

async function call(method: string, head: object, bytes?: Uint8Array[]): Promise<ReturnType<typeof decodeHead>> {
  return decodeHead(Buffer.concat(await server[method]!.answer('n2', Buffer.concat(encodeCall(head, bytes)))));
}

test.each([
  [{}, 'plain'],
  [{ fromNewerNode: 1 }, 'plain'],
  [{ isSet: false }, 'plain'],
  [{ isSet: true }, 'flagged'],
  [{ count: 0 }, 'counted'],
  [{ name: '' }, 'named'],
  [{ name: 'a', count: 1 }, 'counted'],
])('the request %j has the form %s', async (head, form) => {
  expect((await call('forms', head)).head).toEqual({ form });
});

test('a handler gets the sender and the raw bytes, and can answer with raw bytes', async () => {
  const { head, bytes } = await call('echo', {}, [Uint8Array.of(1, 2)]);
  expect([head, [...bytes]]).toEqual([{ form: 'n2' }, [1, 2, 1, 2]]);
});

test('an unknown form is UNSUPPORTED', async () => {
  await expect(call('refusing', { other: true })).rejects.toMatchObject({ code: 'UNSUPPORTED', outcome: 'none' });
});

test('a malformed request and a handler that throws both reject instead of throwing', async () => {
  await expect(call('forms', { count: 'one' })).rejects.toBeInstanceOf(MalformedBytes);
  await expect(server.forms!.answer('n2', Uint8Array.of(0))).rejects.toBeInstanceOf(MalformedBytes);
  const refused = server.refusing!.answer('n2', Buffer.concat(encodeCall({ isWanted: true })));
  await expect(refused).rejects.toMatchObject({ code: 'NOT_LEADER' });
});

test('a drain abandons a method only if all of its forms allow that', () => {
  expect([server.forms!.isAbandonedOnDrain, server.echo!.isAbandonedOnDrain]).toEqual([false, true]);
});

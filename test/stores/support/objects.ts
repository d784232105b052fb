import type { Store } from '../../../src/base/store.ts';

export async function put(store: Store, name: string, bytes: Uint8Array | string): Promise<void> {
  const writer = await store.create(name);
  try {
    await writer.write(Buffer.from(bytes));
    await writer.commit();
  } catch (error) {
    await writer.abort();
    throw error;
  }
}

export async function namesOf(rows: AsyncIterable<{ name: string }>): Promise<string[]> {
  const names = [];
  for await (const { name } of rows) names.push(name);
  return names;
}

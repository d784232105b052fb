/** A fold equals a replay of its stream, although steps and commands change their states in place. */
// @module-tag slow
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { type Folded, json } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

interface Cart {
  readonly items: number[];
  readonly totals: { sum: number };
}

type Snapshot = Omit<Folded<Cart>, 'etag'>;

const newCart = (): Cart => ({ items: [], totals: { sum: 0 } });

function evolve(cart: Cart, item: number): Cart {
  cart.items.push(item);
  cart.totals.sum += item;
  return cart;
}

/** The ways in which a command keeps its fold, after it has changed the state. */
const CACHES: Readonly<Record<string, (folded: Folded<Cart>) => Snapshot | null>> = {
  none: () => null,
  result: (folded) => folded,
  spread: (folded) => ({ ...folded }),
  fields: ({ state, version, cursor }) => ({ state, version, cursor }),
  assigned: (folded) => Object.assign(folded, { state: structuredClone(folded.state) }),
  json: (folded) => JSON.parse(JSON.stringify(folded)),
};

const command = fc.record({
  cart: fc.nat(2),
  items: fc.array(fc.integer({ min: 1, max: 99 }), { maxLength: 2 }),
  ending: fc.constantFrom('append', 'append', 'append', 'abandon', 'delete'),
  /** Selects one of the earlier snapshots, of any cart. */
  age: fc.nat(3),
  cache: fc.constantFrom(...Object.keys(CACHES)),
  hasFunction: fc.boolean(),
});

test('a fold equals a replay, whatever commands do with their states', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'carts', streams: true });
  const carts = client.topic('carts', json<number>());
  let runs = 0;
  const property = fc.asyncProperty(fc.array(command, { minLength: 10, maxLength: 20 }), async (commands) => {
    const run = runs++;
    const emptyCart = newCart();
    const histories: number[][] = [[], [], []];
    const snapshots: (Snapshot | null)[] = [];
    for (const { cart, items, ending, age, cache, hasFunction } of commands) {
      const stream = carts.stream(`${run} ${cart}`);
      const history = histories[cart]!;
      const initial = hasFunction ? () => emptyCart : emptyCart;
      const folded = await stream.fold(evolve, initial, { from: snapshots.at(-1 - age) });
      expect(folded.state).toEqual(history.reduce(evolve, newCart()));
      items.reduce(evolve, folded.state);
      snapshots.push(CACHES[cache]!(folded));
      if (ending === 'append') {
        await stream.appendBatch(items, { ifVersion: folded.etag });
        history.push(...items);
      } else if (ending === 'delete' && history.length > 0) {
        await stream.delete({ ifVersion: folded.etag });
        history.length = 0;
      }
    }
    expect(emptyCart).toEqual(newCart());
  });
  await fc.assert(property, { seed: 20_270_110, numRuns: 40 });
});

/** Keyed JSON events of a shop, of about 420 bytes. Their ids are random, so zstd saves about three quarters. */

const EVENTS = 50_000;

/** One event per line, after its key and a tab. The text is the same in every run. */
export function eventLines(): string {
  let state = 1;
  const below = (limit: number): number => {
    state = (state * 48_271) % 2_147_483_647;
    return state % limit;
  };
  const oneOf = (...choices: string[]): string => choices[below(choices.length)]!;
  const hex = (length: number): string => Array.from({ length }, () => below(16).toString(16)).join('');
  const line = (_: unknown, at: number): string => {
    const [user, product] = [`user-${below(200_000)}`, below(5_000)];
    const event = {
      id: [8, 4, 4, 4, 12].map(hex).join('-'),
      type: oneOf('page_viewed', 'product_viewed', 'cart_updated', 'checkout_started', 'order_placed'),
      time: new Date(1.8e12 + 7 * at).toISOString(),
      user: { id: user, country: oneOf('US', 'DE', 'GB', 'IN', 'BR'), plan: oneOf('free', 'plus', 'business') },
      session: hex(16),
      device: { os: oneOf('Android', 'iOS', 'Windows'), app: `7.${below(12)}`, ip: `10.0.${below(256)}.${below(256)}` },
      page: `/shop/${oneOf('books', 'garden', 'toys')}/${product}?source=${oneOf('search', 'newsletter', 'direct')}`,
      items: [product, product + 17].map((sku) => ({ sku: `SKU-${sku}`, quantity: 1, cents: 99 + 100 * below(200) })),
    };
    return `${user}\t${JSON.stringify(event)}\n`;
  };
  return Array.from({ length: EVENTS }, line).join('');
}

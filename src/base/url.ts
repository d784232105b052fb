/**
 * Parses a URL, or returns undefined. Once it has been called often, URL.canParse() of Node.js 20 rejects any with `ü`.
 */
export function urlIn(text: string): URL | undefined {
  try {
    return new URL(text);
  } catch {
    return undefined;
  }
}

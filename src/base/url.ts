/** The URL that a text stands for. URL.canParse() of Node.js 20 refuses `ü` in any once it has been called often. */
export function urlIn(text: string): URL | undefined {
  try {
    return new URL(text);
  } catch {
    return undefined;
  }
}

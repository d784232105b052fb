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

/** The origin of the pages of the node that announces this WebSocket URL. */
export function pageOriginOf(socketUrl: string): string | undefined {
  return urlIn(socketUrl.replace(/^ws/, 'http'))?.origin;
}

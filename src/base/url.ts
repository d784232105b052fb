/** The origin of the pages of the node that announces this WebSocket URL. */
export function pageOriginOf(socketUrl: string): string | undefined {
  return URL.parse(socketUrl.replace(/^ws/, 'http'))?.origin;
}

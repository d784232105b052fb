/** Routing. The route is the URL's fragment, so the node never sees it and links can be shared. */
import { signal } from '@preact/signals';

export interface Route {
  /** The decoded path segments, which may contain any character. */
  readonly path: readonly string[];
  readonly query: URLSearchParams;
}

function current(): Route {
  const [path = '', query = ''] = location.hash.replace(/^#\/?/, '').split('?', 2);
  const parts = path.split('/').filter((part) => part !== '');
  return { path: parts.map(decoded), query: new URLSearchParams(query) };
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

export const route = signal<Route>(current());
addEventListener('hashchange', () => {
  route.value = current();
});

export function linkTo(path: readonly string[], query: Readonly<Record<string, string>> = {}): string {
  const search = new URLSearchParams(Object.entries(query).filter(([, value]) => value !== '')).toString();
  return `#/${path.map(encodeURIComponent).join('/')}${search === '' ? '' : `?${search}`}`;
}

export function goTo(path: readonly string[], query?: Readonly<Record<string, string>>): void {
  location.hash = linkTo(path, query);
}

/** Replaces the query without adding an entry to the browser's history. */
export function replaceQuery(query: Readonly<Record<string, string>>): void {
  history.replaceState(null, '', linkTo(route.value.path, query));
  route.value = current();
}

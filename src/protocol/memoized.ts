/** Limits on what is remembered, since clients choose the texts. */
const TEXTS_MAX = 1_024;
const CHARS_MAX = 200;

/** Caches a pure function of texts that most requests repeat. Callers share its results, and must not change them. */
export function memoized<T>(compute: (text: string) => T): (text: string) => T {
  const results = new Map<string, T>();
  return (text) => {
    const known = results.get(text);
    if (known !== undefined) return known;
    const result = compute(text);
    if (results.size === TEXTS_MAX) results.clear();
    if (text.length <= CHARS_MAX) results.set(text, result);
    return result;
  };
}

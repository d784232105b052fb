/** Makes the browser download a file. */
export function save(name: string, parts: readonly BlobPart[]): void {
  const url = URL.createObjectURL(new Blob([...parts], { type: 'application/octet-stream' }));
  Object.assign(document.createElement('a'), { href: url, download: name }).click();
  // The URL must stay valid until the browser has read the blob.
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}

import type { Disk } from '../../../storage/index.ts';

/** The files on a disk that hold a text. */
export async function holding(disk: Disk, text: string, path = '/data'): Promise<string[]> {
  const found: string[] = [];
  for (const { name, kind } of await disk.list(path)) {
    const inner = `${path}/${name}`;
    if (kind === 'directory') {
      found.push(...(await holding(disk, text, inner)));
      continue;
    }
    const file = await disk.open(inner, 'read');
    const bytes = Buffer.alloc(await file.bytes());
    await file.read(0, bytes);
    await file.close();
    if (bytes.includes(text)) found.push(inner);
  }
  return found;
}

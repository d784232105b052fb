/**
 * A file of a model disk: its current content, its flushed content, the writes since then, and the possible results of
 * a crash.
 */
import { createHash } from 'node:crypto';
import { PAGE_BYTES } from '../../storage/disk/disk.ts';

/** Chooses one of `count` possible results: 0 .. count - 1. */
export type Choose = (count: number) => number;

type Pages = Map<number, Uint8Array>;

const SLAB_BYTES = 64 * PAGE_BYTES;
let slab = new Uint8Array(0);
let slabUsed = 0;

/**
 * A page of zeros, taken from a slab. A simulation writes hundreds of thousands of pages, and small allocations would
 * take most of its time. A slab is freed with its last page.
 */
function newPage(): Uint8Array {
  if (slabUsed === slab.length) {
    slab = new Uint8Array(SLAB_BYTES);
    slabUsed = 0;
  }
  slabUsed += PAGE_BYTES;
  return slab.subarray(slabUsed - PAGE_BYTES, slabUsed);
}

/** Pages of one repeated byte, which all files share. */
const UNIFORM_PAGES: readonly Uint8Array[] = [0x00, 0xff].map((byte) => new Uint8Array(PAGE_BYTES).fill(byte));
const ZEROS = UNIFORM_PAGES[0]!;

/** Page versions on a bad sector. Writing the whole page replaces the version, as a disk remaps the sector. */
const unreadable = new WeakSet<Uint8Array>();

function pageOf(whole: Uint8Array): Uint8Array {
  for (const page of UNIFORM_PAGES) if (whole[0] === page[0] && Buffer.compare(whole, page) === 0) return page;
  const page = newPage();
  page.set(whole);
  return page;
}

/**
 * The two page tables may be shared with other files and with each other, and are copied before a change; pages never
 * change. So copying, flushing or restoring an unchanged file costs nothing.
 */
export class Inode {
  /** The content that a process sees. */
  #pages: Pages = new Map();
  #ownsPages = true;
  bytes = 0;
  /** The content that survives a crash. */
  #durablePages: Pages = new Map();
  #ownsDurable = true;
  #durableBytes = 0;
  /** Page versions since the last flush, oldest first. */
  #unflushed: { readonly page: number; readonly content: Uint8Array }[] = [];
  #unflushedBytes: number[] = [];
  /** The cache holds data that a flush will no longer write. */
  #hasForgotten = false;
  /** The result of every crash, as long as there are no unflushed writes. */
  #settled: Inode | undefined;
  /** An equal file whose description can be reused. */
  #twin: Inode | undefined;
  #description: string | undefined;

  get pages(): ReadonlyMap<number, Uint8Array> {
    return this.#pages;
  }

  writePage(page: number, inPage: number, part: Uint8Array): void {
    const old = part.length < PAGE_BYTES ? this.#pages.get(page) : undefined;
    const content = part.length < PAGE_BYTES ? newPage() : pageOf(part);
    if (old !== undefined) content.set(old);
    if (part.length < PAGE_BYTES) content.set(part, inPage);
    this.#changePages().set(page, content);
    this.#unflushed.push({ page, content });
  }

  /** Grows the file to the end of a write. */
  growTo(bytes: number): void {
    if (bytes <= this.bytes) return;
    this.bytes = bytes;
    this.#unflushedBytes.push(bytes);
    this.#changed();
  }

  resize(bytes: number): void {
    if (bytes < this.bytes) this.#cut(bytes);
    this.bytes = bytes;
    this.#unflushedBytes.push(bytes);
    this.#changed();
  }

  /** Pages beyond the size are removed, and the rest of the last page reads as zeros when the file grows again. */
  #cut(bytes: number): void {
    const keep = Math.ceil(bytes / PAGE_BYTES);
    const beyond = [...this.#pages.keys()].filter((page) => page >= keep);
    if (beyond.length > 0) {
      const pages = this.#changePages();
      for (const page of beyond) pages.delete(page);
    }
    const last = this.#pages.get(keep - 1);
    if (last === undefined || bytes % PAGE_BYTES === 0) return;
    const zeroed = last.slice();
    zeroed.fill(0, bytes % PAGE_BYTES);
    this.#changePages().set(keep - 1, zeroed);
    this.#unflushed.push({ page: keep - 1, content: zeroed });
  }

  /** Everything written so far is durable, except for dropped pages. */
  flush(): void {
    if (this.#hasForgotten) {
      const pages = new Map(this.#durablePages);
      for (const { page, content } of this.#unflushed) pages.set(page, content);
      const bytes = this.#unflushedBytes.at(-1) ?? this.#durableBytes;
      for (const page of pages.keys()) if (page * PAGE_BYTES >= bytes) pages.delete(page);
      this.#durablePages = pages;
      this.#ownsDurable = true;
      this.#durableBytes = bytes;
    } else {
      this.#durablePages = this.#pages;
      this.#ownsPages = false;
      this.#ownsDurable = false;
      this.#durableBytes = this.bytes;
    }
    this.#flushed();
  }

  /** The pages [first, last] are durable, and a size that holds them. */
  flushPages(first: number, last: number, end: number): void {
    if (!this.#ownsDurable) this.#durablePages = new Map(this.#durablePages);
    this.#ownsDurable = true;
    for (let page = first; page <= last; page++) {
      const content = this.#pages.get(page);
      if (content !== undefined) this.#durablePages.set(page, content);
    }
    this.#durableBytes = Math.max(this.#durableBytes, end);
    this.#unflushed = this.#unflushed.filter(({ page }) => page < first || page > last);
    // Earlier sizes that are too small are impossible now.
    this.#unflushedBytes = this.#unflushedBytes.filter((bytes) => bytes >= end);
    this.#changed();
  }

  /** Unflushed writes stay visible but will never be flushed. */
  forgetUnflushed(): void {
    this.#hasForgotten ||= !this.#isSettled;
    this.#flushed();
  }

  #flushed(): void {
    this.#unflushed = [];
    this.#unflushedBytes = [];
    this.#changed();
  }

  /** Replaces the content durably. */
  replace(bytes: Uint8Array): void {
    const pages: Pages = new Map();
    for (let page = 0; page * PAGE_BYTES < bytes.length; page++) {
      const content = newPage();
      content.set(bytes.subarray(page * PAGE_BYTES, (page + 1) * PAGE_BYTES));
      if (!this.isReadable(page * PAGE_BYTES, 1)) unreadable.add(content);
      pages.set(page, content);
    }
    this.#pages = pages;
    this.bytes = bytes.length;
    this.#hasForgotten = false;
    this.flush();
  }

  makeUnreadable(page: number): void {
    const content = (this.#pages.get(page) ?? ZEROS).slice();
    unreadable.add(content);
    this.#changePages().set(page, content);
    this.flushPages(page, page, 0);
  }

  isReadable(position: number, length: number): boolean {
    const end = Math.min(position + length, this.bytes);
    for (let page = Math.floor(position / PAGE_BYTES); page * PAGE_BYTES < end; page++) {
      if (unreadable.has(this.#pages.get(page) ?? ZEROS)) return false;
    }
    return true;
  }

  flushedCopy(): Inode {
    return this.#settle().copy();
  }

  /** The current content. */
  copy(): Inode {
    const copy = new Inode();
    this.#ownsPages = false;
    this.#ownsDurable = false;
    copy.#pages = this.#pages;
    copy.#ownsPages = false;
    copy.bytes = this.bytes;
    copy.#durablePages = this.#durablePages;
    copy.#ownsDurable = false;
    copy.#durableBytes = this.#durableBytes;
    copy.#hasForgotten = this.#hasForgotten;
    copy.#unflushed = [...this.#unflushed];
    copy.#unflushedBytes = [...this.#unflushedBytes];
    copy.#settled = this.#isSettled ? this.#settle() : undefined;
    return copy;
  }

  /** One possible state after a crash. */
  survivor(choose: Choose): Inode {
    const bytes = pick(choose, [this.#durableBytes, ...this.#unflushedBytes]);
    if (!this.#isSettled) return Inode.#left(this.#survivingPages(choose), true, bytes);
    const settled = this.#settle();
    const after = settled.copy();
    after.#twin = settled;
    return after;
  }

  get #isSettled(): boolean {
    return this.#unflushed.length === 0 && this.#unflushedBytes.length === 0;
  }

  #settle(): Inode {
    this.#ownsDurable = false;
    this.#settled ??= Inode.#left(this.#durablePages, false, this.#durableBytes);
    return this.#settled;
  }

  #survivingPages(choose: Choose): Pages {
    const versions = new Map<number, Uint8Array[]>();
    for (const { page, content } of this.#unflushed) {
      const written = versions.get(page);
      if (written === undefined) versions.set(page, [content]);
      else written.push(content);
    }
    const pages: Pages = new Map(this.#durablePages);
    for (const [page, written] of versions) {
      // In half of the cases the page keeps its flushed version. Otherwise pages with many versions would nearly always
      // survive.
      if (choose(2) === 0) pages.set(page, pick(choose, written));
      else pages.set(page, this.#durablePages.get(page) ?? ZEROS);
    }
    return pages;
  }

  /** A durable file of that size with these pages. */
  static #left(pages: Pages, owns: boolean, bytes: number): Inode {
    const after = new Inode();
    after.#pages = pages;
    after.#ownsPages = owns;
    after.#cut(bytes);
    after.bytes = bytes;
    after.flush();
    return after;
  }

  /** A key that is equal only for equal sizes and contents. */
  get description(): string {
    this.#description ??= this.#twin?.description ?? describePages(this.#pages, this.bytes);
    return this.#description;
  }

  #changePages(): Pages {
    if (!this.#ownsPages) this.#pages = new Map(this.#pages);
    this.#ownsPages = true;
    this.#changed();
    return this.#pages;
  }

  #changed(): void {
    this.#settled = undefined;
    this.#twin = undefined;
    this.#description = undefined;
  }
}

function describePages(pages: Pages, bytes: number): string {
  const parts = [...pages].sort(([a], [b]) => a - b).map(([page, content]) => `${page}:${digestOf(content)}`);
  return `${bytes}[${parts}]`;
}

function pick<T>(choose: Choose, choices: readonly T[]): T {
  return choices[choose(choices.length)]!;
}

/** Pages never change and are shared by all trees. */
const digests = new WeakMap<Uint8Array, string>();

function digestOf(page: Uint8Array): string {
  let digest = digests.get(page);
  if (digest === undefined) {
    digest = createHash('sha1').update(page).digest('base64');
    digests.set(page, digest);
  }
  return digest;
}

export function readPages(inode: Inode, position: number, into: Uint8Array): number {
  const count = Math.max(0, Math.min(into.length, inode.bytes - position));
  for (let done = 0; done < count;) {
    const inPage = (position + done) % PAGE_BYTES;
    const part = Math.min(PAGE_BYTES - inPage, count - done);
    const page = inode.pages.get(Math.floor((position + done) / PAGE_BYTES)) ?? ZEROS;
    into.set(part === PAGE_BYTES ? page : page.subarray(inPage, inPage + part), done);
    done += part;
  }
  return count;
}

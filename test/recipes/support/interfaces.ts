/** HTTP and the command line, as a process of a recipe uses them. */
import { setTimeout as sleep } from 'node:timers/promises';
import { LogError } from '../../../src/client/index.ts';
import { Command, type Finished } from '../../support/command.ts';
import type { App, NewOrder, Order } from './recipe.ts';

/** A record in JSON. */
export interface TextRecord {
  readonly key?: string;
  readonly value: string;
}

export const toText = (order: NewOrder): TextRecord => ({ ...order, value: JSON.stringify(order.value) });

export const fromText = ({ value }: TextRecord): Order => JSON.parse(value);

export const toLines = (orders: readonly NewOrder[]): string =>
  orders.map((order) => `${JSON.stringify(toText(order))}\n`).join('');

/** Sends the same request to one node after another, until one gives a final response. */
export async function request<Result>(app: App, line: string, body?: object, headers: object = {}): Promise<Result> {
  const [method = '', path] = line.split(' ');
  const init = { method, body: body ? JSON.stringify(body) : null, signal: app.signal };
  for (let attempt = 0; ; attempt++) {
    const url = `${app.nodes[attempt % app.nodes.length]}/v1/${path}`;
    const response = await fetch(url, { ...init, headers: { 'content-type': 'application/json', ...headers } })
      .then(async (received) => ({ isOk: received.ok, result: JSON.parse((await received.text()) || '{}') }))
      .catch(() => undefined);
    if (response?.isOk) return response.result;
    const { retriable = true, outcome, code, detail } = response?.result ?? {};
    if (!retriable && outcome !== 'unknown') throw new LogError(code, detail);
    await sleep(100, undefined, { signal: app.signal });
  }
}

export async function partitionsOf(app: App): Promise<number> {
  return (await request<{ partitions: unknown[] }>(app, 'GET topics/orders')).partitions.length;
}

/** Starts a command, which gets Ctrl-C when its process ends. */
export function start(app: App, line: string): Command {
  const command = new Command(line.split(' '), { env: { LOGDRIVE_SERVER: app.nodes.join(',') } });
  app.signal.addEventListener('abort', () => command.process.emit('SIGINT'));
  return command;
}

export async function succeeded(command: Command): Promise<Finished> {
  const finished = await command.finished(3_600_000);
  if (finished.code !== 0) throw new Error(`A command ended with code ${finished.code}: ${finished.stderr}`);
  return finished;
}

/** Prints the next orders as JSON lines, and keeps the cursor. */
export async function consumeNext(app: App): Promise<string> {
  const from = app.disk.get('cursor') ?? 'earliest';
  const { stdout, stderr } = await succeeded(start(app, `consume orders -e -n 12 --json --nulls --from ${from}`));
  app.disk.set('cursor', /^cursor: (.*)$/m.exec(stderr)![1]);
  return stdout.toString();
}

export function ordersIn(lines: string): Order[] {
  return [...lines.matchAll(/^.+$/gm)].map(([line]) => fromText(JSON.parse(line)));
}

/** The part of a browser's EventSource that the manual uses. It reports every end as an error. */
export function eventSourceOf(app: App): object {
  return class extends EventTarget {
    onmessage?: (event: Event) => void;
    onerror?: () => void;
    readonly #closed = new AbortController();

    constructor(url: string) {
      super();
      this.addEventListener('message', (event) => this.onmessage?.(event));
      const signal = AbortSignal.any([this.#closed.signal, app.signal]);
      const onEnd = (): unknown => signal.aborted || this.onerror?.();
      this.#read(url, signal).then(onEnd, onEnd);
    }

    close(): void {
      this.#closed.abort();
    }

    async #read(url: string, signal: AbortSignal): Promise<void> {
      const response = await fetch(url, { headers: { accept: 'text/event-stream' }, signal });
      let rest = '';
      let lastEventId = '';
      for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
        const blocks = (rest + chunk).split('\n\n');
        rest = blocks.pop()!;
        for (const block of blocks) {
          const field = (name: string) => new RegExp(`^${name}: ?(.*)$`, 'm').exec(block)?.[1];
          const data = field('data');
          lastEventId = field('id') ?? lastEventId;
          if (data === undefined || signal.aborted) continue;
          this.dispatchEvent(new MessageEvent(field('event') ?? 'message', { data, lastEventId }));
        }
      }
    }
  };
}

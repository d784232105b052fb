/** docs/examples/chat.mjs with the client of the AI SDK, while server processes die. */
import { AbstractChat, type ChatState, type ChatStatus, DefaultChatTransport, type UIMessage } from 'ai';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { ServerProcesses } from '../support/server-processes.ts';

const WHOLE = Array.from({ length: 50 }, (_, at) => `${at} `).join('');

/** What useChat() keeps in React. */
class PageState implements ChatState<UIMessage> {
  status: ChatStatus = 'ready';
  error: Error | undefined;
  messages: UIMessage[];
  constructor(messages: UIMessage[]) {
    this.messages = messages;
  }
  pushMessage(message: UIMessage): void {
    this.messages = [...this.messages, message];
  }
  popMessage(): void {
    this.messages = this.messages.slice(0, -1);
  }
  replaceMessage(index: number, message: UIMessage): void {
    this.messages = this.messages.with(index, structuredClone(message));
  }
  snapshot<T>(thing: T): T {
    return structuredClone(thing);
  }
}

class Page extends AbstractChat<UIMessage> {
  private constructor(port: number, id: string, messages: UIMessage[]) {
    const transport = new DefaultChatTransport<UIMessage>({ api: `http://localhost:${port}/api/chat` });
    super({ id, transport, state: new PageState(messages) });
  }

  static async open(port: number, id: string): Promise<Page> {
    const response = await fetch(`http://localhost:${port}/api/chat/${id}`);
    return new Page(port, id, (await response.json()) as UIMessage[]);
  }

  get texts(): string[] {
    return this.messages.map(({ parts }) => parts.map((part) => (part.type === 'text' ? part.text : '')).join(''));
  }
}

let broker: TestBroker;
let ports: number[];
let servers: ServerProcesses;

beforeAll(async () => {
  broker = await testBroker({ listen: true });
  ports = await freePorts(2);
  // An answer takes five seconds, so it is still being written after a stall of the test or of the other server.
  servers = new ServerProcesses('chat.mjs', { LOGDRIVE_SERVER: broker.url, WORD_MS: '100' });
  await Promise.all(ports.map((port) => servers.start(port)));
});
afterAll(async () => {
  await servers[Symbol.asyncDispose]();
  await broker.stop();
});

test('an answer survives a reload and the death of its server, and another device follows it', async () => {
  const [one, other] = ports as [number, number];
  const asking = await Page.open(one, 'c1');
  const asked = asking.sendMessage({ text: 'count' });
  await eventually(() => asking.texts[1]?.includes('3 '), { what: 'the first words' });

  const following = await Page.open(other, 'c1');
  expect(following.texts).toEqual(['count']);
  const followed = following.resumeStream();
  await eventually(() => following.texts[1]?.includes('5 '), { what: 'words on the other device' });
  expect(WHOLE.startsWith(following.texts[1]!)).toBe(true);

  await servers.stop(one, 'SIGKILL');
  await asked;
  expect([asking.status, asking.texts.length]).toEqual(['error', 2]);
  await servers.start(one);
  const reloaded = await Page.open(one, 'c1');
  await Promise.all([asking.resumeStream(), reloaded.resumeStream(), followed.then(() => following.resumeStream())]);
  for (const page of [asking, reloaded, following, await Page.open(other, 'c1')]) {
    expect([page.status, page.texts]).toEqual(['ready', ['count', WHOLE]]);
  }
});

test('a stopped answer is kept as far as it came, and the next one is complete', async () => {
  const [one, other] = ports as [number, number];
  const page = await Page.open(one, 'c2');
  const asked = page.sendMessage({ text: 'count' });
  await eventually(() => page.texts[1]?.includes('3 '), { what: 'the first words' });
  expect((await fetch(`http://localhost:${other}/api/chat/c2/stop`, { method: 'POST' })).status).toBe(204);
  await asked;
  expect([page.status, page.texts]).toEqual(['ready', ['count', expect.stringMatching(/^0 1 2 3 /)]]);
  expect(page.texts[1]!.length).toBeLessThan(WHOLE.length);
  expect((await Page.open(one, 'c2')).texts).toEqual(page.texts);
  await page.regenerate();
  expect(page.texts).toEqual(['count', WHOLE]);
  expect((await Page.open(other, 'c2')).texts).toEqual(page.texts);
});

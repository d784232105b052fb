/** Drives an installed Firefox through WebDriver BiDi, because Playwright needs a patched one. */
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { TestContext } from 'vitest';
import { findFirefox, openFirefox } from '../../processes/failover/support/page.ts';
import { eventually } from '../../support/eventually.ts';

export interface FirefoxPage {
  /** The folder into which Firefox downloads files. */
  readonly downloads: string;
  /** Waits for an enabled button with this text, and clicks it. */
  click(text: string): Promise<void>;
}

interface Response {
  readonly id?: number;
  readonly message?: string;
  readonly result?: { readonly context?: string; readonly result?: { readonly value?: unknown } };
}

export async function firefoxPage(test: TestContext, url: string): Promise<FirefoxPage> {
  const program = findFirefox();
  test.skip(program === undefined, 'Firefox is not installed');
  const profile = await openFirefox(test, program!, '--remote-debugging-port', '0');
  const readAddress = async () => JSON.parse(await readFile(join(profile, 'WebDriverBiDiServer.json'), 'utf8'));
  const { ws_host: host, ws_port: port } = await eventually(readAddress, { what: 'Firefox' });
  const socket = new WebSocket(`ws://${host}:${port}/session`);
  await once(socket, 'open');
  let lastId = 0;
  const ask = async (method: string, params: object): Promise<NonNullable<Response['result']>> => {
    socket.send(JSON.stringify({ id: ++lastId, method, params }));
    const [{ data }] = await once(socket, 'message');
    const { result, message }: Response = JSON.parse(data);
    if (result === undefined) throw new Error(`${method} failed: ${message}`);
    return result;
  };
  await ask('session.new', { capabilities: {} });
  const { context } = await ask('browsingContext.create', { type: 'tab' });
  await ask('browsingContext.navigate', { context, url, wait: 'complete' });
  return {
    downloads: join(profile, 'Downloads'),
    async click(text) {
      const expression = `[...document.querySelectorAll('button:enabled')]
        .filter((button) => button.textContent === ${JSON.stringify(text)})
        .map((button) => button.click()).length`;
      const params = { expression, target: { context }, awaitPromise: false, userActivation: true };
      await eventually(async () => (await ask('script.evaluate', params)).result?.value === 1, { what: text });
    },
  };
}

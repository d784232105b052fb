/** Records the frames that a client sends, and delivers them again later, as a slow network does after a retry. */
import type { Platform } from '../../../src/client/connection/platform.ts';
import { nodePlatform } from '../../../src/client/index.ts';

export interface SentFrame {
  readonly url: string;
  /** The first frame of its connection. */
  readonly hello: Buffer;
  readonly bytes: Buffer;
}

export class Recorder {
  readonly #frames: SentFrame[] = [];
  /** Frames with this text are recorded but not sent, and their connection is lost. */
  withheld: string | undefined;

  readonly platform: Platform = {
    ...nodePlatform,
    openSocket: (url) => {
      const socket = nodePlatform.openSocket(url);
      const send = socket.send.bind(socket);
      let hello: Buffer | undefined;
      socket.send = (chunks) => {
        const bytes = Buffer.concat(chunks);
        hello ??= bytes;
        this.#frames.push({ url, hello, bytes });
        if (this.withheld !== undefined && bytes.includes(this.withheld)) socket.close(1000, '');
        else send(chunks);
      };
      return socket;
    },
  };

  /** The frames so far that contain all of these texts. */
  find(...texts: readonly string[]): readonly SentFrame[] {
    return this.#frames.filter(({ bytes }) => texts.every((text) => bytes.includes(text)));
  }
}

/** Sends each frame on a new connection, and waits for its response. */
export async function deliver(frames: readonly SentFrame[]): Promise<void> {
  if (frames.length === 0) throw new Error('No such frame was sent.');
  for (const { url, hello, bytes } of frames) {
    const socket = nodePlatform.openSocket(url);
    const unsent = [hello, bytes];
    await new Promise<void>((resolve, reject) => {
      const next = (): void => (unsent.length === 0 ? resolve() : socket.send([unsent.shift()!]));
      socket.onOpen = next;
      socket.onMessage = next;
      socket.onClose = (_, reason) => reject(new Error(`The node has closed the connection: ${reason}`));
    });
    socket.close(1000, '');
  }
}

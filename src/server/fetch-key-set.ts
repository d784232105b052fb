/**
 * Gets the public keys that an issuer of tokens publishes. An administrator has chosen the URL, as the developer of a
 * webhook names the private hosts that it may call; so the host may be private, as identity providers often are. The
 * certificate has to fit its name, redirects are not followed, and no caller sees the answer.
 */
import { get } from 'node:https';
import { decodeText } from '../config/text.ts';

const ANSWER_MS_MAX = 5_000;
const ANSWER_BYTES_MAX = 64 * 1024;

/** @param ca The CAs to trust, in PEM. Default: those of Node.js. */
export function fetchKeySet(url: string, ca?: string): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const signal = AbortSignal.timeout(ANSWER_MS_MAX);
    const onError = (error: NodeJS.ErrnoException): void => {
      // An error of several addresses has no message.
      const what = signal.aborted ? `no whole answer within ${ANSWER_MS_MAX} ms` : error.message || error.code;
      reject(new Error(what, { cause: error }));
    };
    const request = get(url, { agent: false, signal, ...(ca !== undefined && { ca }) }, (response) => {
      response.on('error', onError);
      if (response.statusCode !== 200) {
        response.destroy(new Error(`the answer has status ${response.statusCode}, not 200`));
        return;
      }
      const chunks: Buffer[] = [];
      let bytes = 0;
      response.on('data', (chunk: Buffer) => {
        chunks.push(chunk);
        bytes += chunk.byteLength;
        if (bytes > ANSWER_BYTES_MAX) response.destroy(new Error(`the answer has over ${ANSWER_BYTES_MAX} bytes`));
      });
      response.on('end', () => {
        try {
          resolve(JSON.parse(decodeText(Buffer.concat(chunks))));
        } catch (cause) {
          reject(new Error('the answer is not JSON', { cause }));
        }
      });
    });
    request.on('error', onError);
  });
}

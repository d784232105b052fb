/**
 * The server of a chat for useChat() of the AI SDK 6. An answer goes on while the page reloads, other devices
 * follow it, and if this process dies, the next one answers. Start as many processes as you like.
 */
import { createServer } from 'node:http';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import {
  convertToModelMessages,
  JsonToSseTransformStream,
  parseJsonEventStream,
  readUIMessageStream,
  streamText,
  UI_MESSAGE_STREAM_HEADERS,
  uiMessageChunkSchema,
} from 'ai';
import { MockLanguageModelV3, simulateReadableStream } from 'ai/test';
import { connect, json } from 'logdrive/client';
import { createResumableStreamContext } from './resumable-stream.mjs';

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
const retention = { maxAgeMs: 365 * 86_400_000 };
await client.admin.ensureTopic({ name: 'chats', partitions: 8, streams: true, retention });
const answers = createResumableStreamContext({ client });
const chatOf = (id) => client.topic('chats', json()).stream(id);

/** Stands for a real model. It counts, so that a missing or repeated word is seen. */
const model = new MockLanguageModelV3({
  doStream: async () => {
    const words = Array.from({ length: 50 }, (_, at) => ({ type: 'text-delta', id: '1', delta: `${at} ` }));
    const usage = { inputTokens: { total: 1 }, outputTokens: { total: words.length } };
    const finish = { type: 'finish', finishReason: { unified: 'stop' }, usage };
    const chunks = [{ type: 'text-start', id: '1' }, ...words, { type: 'text-end', id: '1' }, finish];
    return { stream: simulateReadableStream({ chunks, chunkDelayInMs: Number(process.env.WORD_MS ?? 100) }) };
  },
});

/** A message that is sent again replaces what followed it: the user edits a question, or wants another answer. */
async function load(chatId) {
  const messages = [];
  let question;
  for await (const { value, offset } of chatOf(chatId).read({ follow: false })) {
    const known = messages.findIndex(({ id }) => id === value.id);
    if (known >= 0) messages.length = known;
    messages.push(value);
    if (value.role === 'user') question = `${chatId}/${offset}`;
  }
  return { messages, question, isAnswered: messages.at(-1)?.role === 'assistant' };
}

/** The answer to the last question, from its start. */
async function answer(chatId) {
  const { messages, question, isAnswered } = await load(chatId);
  if (question === undefined || isAnswered) return question && answers.resumeExistingStream(question);
  const prompt = await convertToModelMessages(messages);
  return answers.resumableStream(question, () =>
    streamText({ model, messages: prompt }).toUIMessageStream({
      originalMessages: messages,
      // The same in each attempt: then clients replace the first one, which broke off.
      generateMessageId: () => question,
      onFinish: async ({ responseMessage, finishReason }) => {
        // An answer that was canceled has no reason.
        if (finishReason !== undefined) await chatOf(chatId).append(responseMessage);
      },
    }).pipeThrough(new JsonToSseTransformStream()),
  );
}

/** Ends the answer and keeps what is there, whichever process writes it. */
async function stop(chatId) {
  const { question, isAnswered } = await load(chatId);
  if (question === undefined || isAnswered) return;
  await answers.stop(question);
  const text = await answers.resumeExistingStream(question);
  const events = parseJsonEventStream({
    stream: text.pipeThrough(new TextEncoderStream()),
    schema: uiMessageChunkSchema,
  });
  const values = new TransformStream({ transform: ({ value }, controller) => controller.enqueue(value) });
  let message;
  for await (message of readUIMessageStream({ stream: events.pipeThrough(values) }));
  if (message !== undefined) await chatOf(chatId).append(message);
}

const server = createServer(async (request, response) => {
  try {
    const [, chatId, action] = /^\/api\/chat(?:\/([^/?]+))?(?:\/(stream|stop))?$/.exec(request.url) ?? [];
    const id = chatId && decodeURIComponent(chatId);
    if (request.method === 'POST' && id === undefined) {
      const body = JSON.parse(Buffer.concat(await request.toArray()));
      await chatOf(body.id).append(body.messages.at(-1));
      await send(response, await answer(body.id));
    } else if (action === 'stream') await send(response, await answer(id));
    else if (action === 'stop') response.writeHead(204).end(await stop(id));
    else if (id !== undefined) response.end(JSON.stringify((await load(id)).messages));
    else response.writeHead(404).end();
  } catch (error) {
    // The client left, or the answer broke off: it resumes.
    if (response.headersSent) response.destroy();
    else response.writeHead(500).end(error.message);
  }
});

async function send(response, text) {
  if (text === undefined) response.writeHead(204).end();
  else await pipeline(Readable.fromWeb(text), response.writeHead(200, UI_MESSAGE_STREAM_HEADERS));
}

server.listen(process.env.PORT ?? 8080, 'localhost', () => console.log(`http://localhost:${server.address().port}`));
process.once('SIGINT', async () => {
  server.close();
  server.closeAllConnections();
  await client.close();
});

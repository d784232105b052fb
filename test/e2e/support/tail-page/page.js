// A page as an application writes one: it tails a topic and appends to it. What it saw is left in `state` for the test.
import { connect, utf8 } from '/client.js';

const state = { records: [], handled: [], reconnected: 0, error: undefined, isCaughtUp: false, violations: [] };
globalThis.state = state;
document.addEventListener('securitypolicyviolation', (event) => state.violations.push(event.violatedDirective));

/** Leaves the fates of `count` appends in state.acks. */
globalThis.produce = async (count) => {
  const producer = (await globalThis.topic).producer({ id: 'page', epoch: 0 });
  const sends = Array.from({ length: count }, (_, at) => producer.send({ value: `page:${at}` }));
  const acks = await Promise.all(sends);
  await producer.close();
  return acks.map(({ offset }) => offset);
};

/** Reads a topic as a consumer in the group of that name, and leaves the values in state.handled. */
globalThis.consume = async (name, sessionMs) => {
  const subscription = globalThis.client.topic(name, utf8).subscribe({ group: name, sessionMs });
  for await (const { value } of subscription) state.handled.push(value);
};

/** Copies the records of a topic to another topic exactly once, and resolves when it has caught up. */
globalThis.copy = async (from, to) => {
  const subscription = globalThis.client.topic(from, utf8).subscribe({ group: from });
  const handler = ({ records, append, offset, attempt }) => {
    for (const { value } of records) append({ topic: to, value });
    if (offset === 0 && attempt === 1) throw new Error('The first attempt fails.');
  };
  await Promise.race([subscription.run(handler, { exactlyOnce: true, maxRecords: 2 }), subscription.caughtUp()]);
};

/** Works on the queue of a topic with the same name, and leaves the values in state.handled. */
globalThis.work = (name) => {
  const handler = async ({ value }) => {
    await new Promise((resolve) => setTimeout(resolve, 5));
    state.handled.push(value);
  };
  globalThis.client.topic(name, utf8).queue(name).work(handler);
};

/** @returns the token of the lock, which the page keeps. */
globalThis.lock = async (name) => (await globalThis.client.lock(name, { sessionMs: 2_000 })).token;

/** What becomes of code made from text, in a task of the page's own: a debugger's would be let through. */
globalThis.tryEval = () =>
  new Promise((resolve) => {
    setTimeout(() => {
      try {
        resolve(new Function('return "it ran"')());
      } catch (error) {
        resolve(error.name);
      }
    });
  });

/** Called when a message with more than a few records arrives. */
let onLongMessage;
let receivedBytes = 0;
globalThis.WebSocket = class extends WebSocket {
  constructor(...parameters) {
    super(...parameters);
    this.addEventListener('message', ({ data }) => {
      receivedBytes += data.byteLength;
      if (data.byteLength > 10_000) onLongMessage?.();
    });
  }
};
const connected = Promise.withResolvers();

/** Reads the topic `feed` in one of three ways, and appends to another topic when its first bytes have arrived. */
globalThis.loadHistory = async (way, count) => {
  await connected.promise;
  const feed = globalThis.client.topic('feed', utf8);
  const values = [];
  const appended = new Promise((resolve) => (onLongMessage = resolve))
    .then(() => globalThis.topic.append({ value: way }))
    .then(() => receivedBytes);
  if (way === 'fold') await feed.stream('history').fold((_, value) => values.push(value), 0);
  else if (way === 'subscribe') for await (const { value } of feed.subscribe({ to: 'tail' })) values.push(value);
  else {
    while (values.length < count) {
      for (const { value } of (await feed.read({ from: { offset: values.length } })).records) values.push(value);
    }
  }
  return { values, bytesBeforeAck: await appended };
};

async function watch(events) {
  for await (const event of events) if (event.kind === 'reconnecting') state.reconnected++;
}

try {
  const parameters = new URLSearchParams(location.search);
  const servers = parameters.get('servers');
  const auth = parameters.has('token') && { auth: { token: () => fetch('/token').then((answer) => answer.text()) } };
  const reconnect = { minDelayMs: 20, maxDelayMs: 200 };
  const client = await connect(servers, { discover: false, reconnect, ...auth });
  globalThis.client = client;
  watch(client.events());
  globalThis.topic = client.topic('chat', utf8);
  connected.resolve();
  const subscription = globalThis.topic.subscribe({ from: 'earliest' });
  subscription.caughtUp().then(() => {
    state.isCaughtUp = true;
  });
  for await (const { offset, value } of subscription) state.records.push([offset, value]);
} catch (error) {
  connected.resolve();
  state.error = `${error.code} ${error.outcome}`;
}

/** The arguments and input of a driver in JavaScript: see ../drivers.ts. */
const { text } = require('node:stream/consumers');
const { setTimeout: sleep } = require('node:timers/promises');

const HANDLING_MS = 20;

const [command, topic, ...pairs] = process.argv.slice(2);
const settings = Object.fromEntries(pairs.map((pair) => pair.split(/=(.*)/, 2)));

/** Passes the records of each chunk of the input to `send`, and reports them when it resolves. */
async function sendInput(send) {
  let rest = '';
  for await (const chunk of process.stdin.setEncoding('utf8')) {
    const lines = (rest + chunk).split('\n');
    rest = lines.pop();
    const messages = lines.map((line) => line.split(' ')).map(([key, value]) => ({ key, value }));
    const report = messages.map(({ key }) => `acked ${key}\n`).join('');
    if (messages.length > 0) await send(messages);
    process.stdout.write(report);
  }
}

function printRecord(partition, { offset, key, value }) {
  console.log(`record ${partition} ${offset} ${key} ${value}`);
}

module.exports = {
  command,
  topic,
  settings,
  brokers: settings['bootstrap.servers'].split(','),
  sendInput,
  endOfInput: () => text(process.stdin),
  printRecord,
  handleRecord: (partition, message) => sleep(HANDLING_MS).then(() => printRecord(partition, message)),
  commitsByHand: settings['enable.auto.commit'] === 'false',
  run: (commands) => (commands[command] ?? commands.manage)(),
};

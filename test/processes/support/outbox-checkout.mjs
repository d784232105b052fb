/**
 * Places one order with outbox-postgres.mjs, and meets a fault before or after one of its SQL statements.
 * Arguments: a node, `plain` or `nested` for work that commits by itself, the fault, and the number of its point.
 * The exit code is 3 if the transaction has fewer points.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { connect } from '../../../dist/src/client/index.js';
import { postgresOutbox } from '../../../docs/examples/outbox-postgres.mjs';

const CHECK_AFTER_MS = 200;
const [address, style, fault, faultyPoint] = process.argv.slice(2);
const id = `${style} ${fault} ${faultyPoint}`;
const client = await connect(address);
const pool = new pg.Pool();
let points = 0;

/** `cut` loses the statement or its response. `slow` lets a check come first. */
async function pass(connection) {
  if (points++ !== Number(faultyPoint)) return;
  if (fault.includes('slow')) await sleep(3 * CHECK_AFTER_MS);
  if (fault.includes('kill')) process.kill(process.pid, 'SIGKILL');
  if (fault === 'cut') {
    connection.connection.stream.destroy();
    throw new Error('connection reset');
  }
}

async function connectWithFaults() {
  const connection = await pool.connect();
  const query = async (...statement) => {
    await pass(connection);
    const result = await connection.query(...statement);
    await pass(connection);
    return result;
  };
  return new Proxy(connection, { get: (target, name) => (name === 'query' ? query : Reflect.get(target, name)) });
}

const faulty = { connect: connectWithFaults, query: (...statement) => pool.query(...statement) };
const { transaction } = postgresOutbox(client, faulty, 'checkout', { checkAfterMs: CHECK_AFTER_MS });
const report = await transaction({ topic: 'orders', value: id }, async (db) => {
  await db.query('INSERT INTO orders VALUES ($1)', [id]);
  if (style === 'nested') await db.query('COMMIT');
}).then(
  () => 'placed',
  () => 'failed',
);
process.stdout.write(report, () => process.exit(points > Number(faultyPoint) ? 0 : 3));

/** One embedded node on a data directory that outlives it, so that one release can store and another can continue. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { runCommand } from '../../../bin/run-command.ts';
import * as today from '../../../src/index.ts';
import { type Finished, logdriveOk } from '../../support/command.ts';
import { Released, type Version } from '../../support/released.ts';

export type Side = Version | 'today';

export interface StoredNode extends AsyncDisposable {
  readonly broker: today.Broker;
  /** A client of the node's own release. */
  readonly client: today.Client;
  readonly address: string;
  /** Runs the command line of the node's own release, which must be 0.3.0 or later. */
  command(...words: string[]): Promise<Finished>;
}

/** A folder that is removed after the test. */
export function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-stored-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

export async function startNode(
  side: Side,
  dataDir: string = newFolder(),
  config: Parameters<typeof today.createBroker>[0] = {},
): Promise<StoredNode> {
  const release = side === 'today' ? undefined : await Released.build(side);
  const { createBroker, connect } = (await release?.module('logdrive')) ?? today;
  const broker = await createBroker({ dataDir, listen: '127.0.0.1:0', log: { level: 'silent' }, ...config });
  await broker.ready();
  const address = new URL(broker.url!).host;
  const client = await connect(address);
  return {
    broker,
    client,
    address,
    async command(...words) {
      const run = (await release?.commandLine()) ?? runCommand;
      return await logdriveOk([...words, '-s', address], { run });
    },
    async [Symbol.asyncDispose]() {
      await client.close();
      await broker.stop();
    },
  };
}

/** Runs `work` on a node of this side, and stops the node. */
export async function withNode<T>(side: Side, dataDir: string, work: (node: StoredNode) => Promise<T>): Promise<T> {
  await using node = await startNode(side, dataDir);
  return await work(node);
}

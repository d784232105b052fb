/** Nodes and clients of the previous release and of today share a cluster. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import * as today from '../../src/client/index.ts';
import { LEVEL_MIN } from '../../src/protocol/feature-level.ts';
import { listOf } from '../support/copies.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, PREVIOUS, Released } from '../support/released.ts';
import { createTopics, DAY_MS, Ledger, type Library, MixedProgram, PATIENT } from './support/mixed-programs.ts';
import { STEADY_LEADERS, TestCluster } from './support/test-cluster.ts';
import { makeLeader } from './support/under-leader.ts';

const SIDES = ['previous', 'today'] as const;

type Side = (typeof SIDES)[number];

async function libraryOf(side: Side): Promise<Library> {
  return side === 'today' ? today : await (await Released.build()).client();
}

test.runIf(hasReleased)('a cluster is upgraded one node at a time, and goes back, without a failed call', async () => {
  const { executable } = await Released.build();
  await using cluster = await TestCluster.create({ released: { n1: PREVIOUS, n2: PREVIOUS, n3: PREVIOUS } });
  const addresses = cluster.nodes.map(({ address }) => address);
  await using operator = await today.connect(addresses, PATIENT);
  await createTopics(operator);
  const ledgers = { events: new Ledger(), jobs: new Ledger() };
  const programs: MixedProgram[] = [];
  for (const side of SIDES) {
    const library = await libraryOf(side);
    programs.push(new MixedProgram(side, await library.connect(addresses, PATIENT), library, ledgers));
  }
  const nextRound = () => Promise.all(programs.map((program) => program.nextRound()));

  await nextRound();
  for (const start of [{}, { executable }]) {
    for (const node of cluster.nodes) {
      expect((await node.drain()).code).toBe(0);
      node.start(start);
      await node.ready();
      await nextRound();
      // The restarted node leads a partition of each topic, while the others run either release.
      for (const topic of ['events', 'jobs']) await makeLeader(operator, topic, 0, node.id);
      await nextRound();
    }
  }
  for (const program of programs) await program.stopWriting();
  expect(programs.flatMap(({ failures }) => failures)).toEqual([]);

  for (const { sent, received } of Object.values(ledgers)) {
    await eventually(() => [...sent].every((value) => received.has(value)), { what: 'all records and jobs' });
    expect(received).toEqual(sent);
  }
  for (const program of programs) await program.close();
  expect(programs.flatMap(({ failures }) => failures)).toEqual([]);
  const all = { from: 'earliest', to: 'tail', level: 'linearizable' } as const;
  const stored = await listOf(operator.topic('events', today.utf8).subscribe(all));
  expect(stored.map(({ value }) => value).sort()).toEqual([...ledgers.events.sent].sort());
  expect((await operator.admin.cluster()).featureLevel).toBe(LEVEL_MIN);
});

// The node that receives a job chooses the form of its record, and the leader checks its name.
describe.runIf(hasReleased)('a named job', () => {
  const NODES: Readonly<Record<Side, string>> = { previous: 'n3', today: 'n1' };
  const CASES = [true, false].flatMap((streams) =>
    SIDES.flatMap((leader) => SIDES.map((first) => ({ streams, leader, first }))),
  );
  /** Each client, connected to one node only. */
  const callers: { readonly node: Side; readonly label: string; readonly client: today.Client }[] = [];
  let cluster: TestCluster;

  beforeAll(async () => {
    cluster = await TestCluster.create({ isNear: true, released: { n3: PREVIOUS }, flags: STEADY_LEADERS });
    for (const node of SIDES) {
      for (const side of SIDES) {
        const { connect } = await libraryOf(side);
        const client = await connect(cluster.node(NODES[node]).address, { ...PATIENT, discover: false });
        callers.push({ node, label: `client ${side} through node ${node}`, client });
      }
    }
  });

  afterAll(async () => {
    await Promise.all(callers.map(({ client }) => client.close()));
    await cluster?.[Symbol.asyncDispose]();
  });

  test.for(CASES)('runs once: streams $streams, leader $leader, first through node $first', async (one) => {
    const topic = `jobs-${CASES.indexOf(one)}`;
    const operator = callers.at(-1)!.client;
    await operator.admin.ensureTopic({ name: topic, streams: one.streams });
    await operator.admin.ensureQueue({ topic, name: 'work' });
    await makeLeader(operator, topic, 0, NODES[one.leader]);
    const enqueue = (client: today.Client, name: string, value: string, replace = false) =>
      client.topic(topic).enqueue({ name, value: Buffer.from(value), afterMs: DAY_MS, replace });

    const expected: string[] = [];
    for (const creator of callers.filter(({ node }) => node === one.first)) {
      for (const other of callers) {
        const name = `${creator.label}, then ${other.label}`;
        const { id } = await enqueue(creator.client, name, 'replaced');
        expect.soft(await enqueue(other.client, name, 'repeated'), name).toEqual({ id, isNew: false });
        const last = await enqueue(other.client, name, name, true);
        expect.soft(await creator.client.admin.getJob(topic, 'work', { name }), name).toMatchObject({ job: last.id });
        expected.push(name);
      }
    }

    const { admin } = operator;
    const started: string[] = [];
    const queue = operator.topic(topic, today.utf8).queue('work');
    await using _worker = queue.work(({ value }) => void started.push(value));
    const isEmpty = async (): Promise<boolean> => {
      const jobs = await listOf(admin.listJobs(topic, 'work'));
      for (const { job, state } of jobs) if (state === 'postponed') await admin.runJob(topic, 'work', job);
      return jobs.length === 0 && started.length >= expected.length;
    };
    await eventually(isEmpty, { what: 'all jobs to end' });
    expect(started.sort()).toEqual(expected.sort());
  });
});

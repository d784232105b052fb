// @module-tag slow
import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { connect } from 'node:net';
import { describe, expect, test } from 'vitest';
import { Namespaces, whyNoNamespaces } from '../../src/tools/crash-lab/namespaces.ts';
import { eventually } from '../support/eventually.ts';

const WHY_NOT = whyNoNamespaces();

function ip(...words: readonly string[]): string {
  return execFileSync('ip', words, { encoding: 'utf8' });
}

async function between<T>(work: (namespaces: Namespaces) => Promise<T> | T): Promise<T> {
  const namespaces = await Namespaces.create(['a', 'b']);
  try {
    return await work(namespaces);
  } finally {
    namespaces.close();
  }
}

/** No process listens on this port, so a reachable machine refuses the connection. */
async function answerOf(host: string): Promise<string | undefined> {
  const socket = connect({ host, port: 1 });
  const [error] = (await once(socket, 'close').catch((refusal: unknown) => [refusal])) as [NodeJS.ErrnoException];
  return error.code;
}

describe.skipIf(WHY_NOT !== undefined)(`network namespaces (${WHY_NOT ?? 'this machine has them'})`, () => {
  test('are reachable, drop packets, and recover', async () => {
    await between(async (namespaces) => {
      const [a, b] = [namespaces.hostOf('a'), namespaces.hostOf('b')];
      expect(await Promise.all([answerOf(a), answerOf(b)])).toEqual(['ECONNREFUSED', 'ECONNREFUSED']);
      await namespaces.drop('a', 'in');
      const late = answerOf(a);
      await eventually(async () => (await namespaces.dropped()) > 0, { what: 'a dropped packet' });
      await namespaces.heal();
      // The kernel retransmits the packet.
      expect(await late).toBe('ECONNREFUSED');
    });
  });

  test('of a killed run are removed by the next run; those of a running one are not', async () => {
    const ended = `logdrive-lab-${spawnSync('true').pid}-n1`;
    const living = `logdrive-lab-${process.ppid}-n1`;
    for (const name of [ended, living]) ip('netns', 'add', name);
    try {
      await between(() => {
        const names = readdirSync('/var/run/netns');
        expect(names).toContain(living);
        expect(names).not.toContain(ended);
      });
      expect(readdirSync('/var/run/netns').filter((name) => name.includes(`-${process.pid}-`))).toEqual([]);
    } finally {
      ip('netns', 'delete', living);
    }
  });

  test('use no addresses for which this machine has a route', async () => {
    const taken = await between((namespaces) => namespaces.hostOf('a'));
    ip('route', 'add', 'blackhole', taken);
    try {
      expect(await between((namespaces) => namespaces.hostOf('a'))).not.toBe(taken);
    } finally {
      ip('route', 'delete', 'blackhole', taken);
    }
  });
});

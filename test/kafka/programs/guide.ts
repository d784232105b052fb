/** Follows a section of the guide, so that the tests use the documented settings and permissions. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { runProgram } from '../../processes/support/command-line.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';

const SHARED_PORT = 19092;
const SECTIONS = readFileSync('docs/kafka-programs.md', 'utf8').split(/^## /m);

export class Guide {
  readonly cluster: ListenerCluster;
  readonly #section: string;
  readonly #tokens = new Map<string, string>();

  private constructor(cluster: ListenerCluster, section: string) {
    this.cluster = cluster;
    this.#section = section;
    this.#tokens.set('admin', cluster.adminToken);
  }

  /** Starts three secured nodes for the rest of the test, and runs the section's `logdrive` commands on them. */
  static async follow(heading: string, flags: readonly string[] = []): Promise<Guide> {
    const section = SECTIONS.find((each) => each.startsWith(`${heading}\n`))!;
    const port = section.includes(`:${SHARED_PORT}`) && { shared: {} };
    const cluster = await ListenerCluster.start({ nodes: 3, isSecure: true, flags, ...port });
    onTestFinished(() => cluster[Symbol.asyncDispose]());
    const guide = new Guide(cluster, section);
    const script = guide.block('sh').replaceAll('\\\n', '').replaceAll("'", '');
    for (const [, command] of script.matchAll(/^logdrive (.*)/gm)) await guide.#run(command!.split(/ +/));
    return guide;
  }

  /** The section's first code block in this language. */
  block(language: string): string {
    return this.#section.split(`\`\`\`${language}\n`)[1]!.split('```')[0]!;
  }

  /** The variables of a program that runs as this user. */
  envOf(user: string): Record<string, string> {
    const { urls, certificates } = this.cluster;
    return { LOGDRIVE_SERVER: urls.join(), LOGDRIVE_CA: certificates!.caFile, LOGDRIVE_TOKEN: this.#tokens.get(user)! };
  }

  /** Writes a file in which the nodes and other places of the guide are those of the test. @returns its path. */
  write(name: string, text: string, places: Readonly<Record<string, string>> = {}): string {
    const port = text.includes(`:${SHARED_PORT}`) ? SHARED_PORT : 9092;
    const nodes = this.cluster.bootstrap
      .split(',')
      .map((address, at) => [`10.0.0.${at + 1}:${port}`, address] as const);
    let local = text;
    for (const [documented, actual] of [...nodes, ...Object.entries(places)]) {
      expect(local).toContain(documented);
      local = local.replaceAll(documented, actual);
    }
    const path = join(this.cluster.dir, name);
    writeFileSync(path, local);
    return path;
  }

  async #run(words: readonly string[]): Promise<void> {
    const local = words.map((word) => (word.endsWith('.json') ? join(this.cluster.dir, word) : word));
    const { code, stdout, stderr } = await runProgram(local, {
      env: { ...this.envOf('admin'), LOGDRIVE_TIMEOUT: '2m' },
    });
    expect(code, stderr).toBe(0);
    if (words[0] === 'user') this.#tokens.set(words[2]!, /ld_\S+/.exec(stdout.toString())![0]);
  }
}

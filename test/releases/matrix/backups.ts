/** A backup file and a repository of a release, which today's command line continues and restores. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import type { Released } from '../../support/released.ts';
import { runCommand, topicFlags } from './commands.ts';
import { isSince } from './kind.ts';
import type { Site } from './site.ts';

export class Backups {
  readonly #release: Released;
  readonly #source: Site;
  readonly #file: string;
  readonly #repository: string;
  /** Without repositories, the release writes a second file, and today's command cannot continue it. */
  readonly isContinued: boolean;

  constructor(release: Released, source: Site) {
    this.#release = release;
    this.#source = source;
    this.isContinued = isSince(release.version, '0.6.0');
    this.#file = join(source.cluster.dir, 'backup');
    this.#repository = join(source.cluster.dir, this.isContinued ? 'repository/' : 'second-backup');
  }

  async saveWithRelease(inFile: readonly string[], inRepository: readonly string[]): Promise<void> {
    await Promise.all([
      this.#save(this.#file, inFile, this.#release),
      this.#save(this.#repository, inRepository, this.#release),
    ]);
  }

  async continueRepository(topics: readonly string[]): Promise<void> {
    if (!this.isContinued) return;
    await this.#save(this.#repository, topics);
    expect(await runCommand(['snapshot', 'inspect', this.#repository])).toMatch(/full.*\n.*increment/);
  }

  async restore({ servers }: Site, inRepository: readonly string[]): Promise<void> {
    await runCommand(['snapshot', 'restore', this.#file, '-s', servers]);
    await runCommand(['snapshot', 'restore', this.#repository, '-s', servers, ...topicFlags(inRepository)]);
    if (isSince(this.#release.version, '0.6.0')) await runCommand(['schedule', 'resume-restored', '-s', servers]);
  }

  /** On a busy machine, a node gives up on a partition that lists its delayed records late, and the save fails. */
  async #save(backup: string, topics: readonly string[], release?: Released): Promise<void> {
    for (;;) {
      try {
        await runCommand(['snapshot', 'save', backup, '-s', this.#source.servers, ...topicFlags(topics)], release);
        return;
      } catch (error) {
        // A command line reports its cause only as text. Every release that saves delayed records has this one.
        if (!String(error).includes('of ".later" did not answer')) throw error;
        await rm(`${backup}.partial`, { force: true });
      }
    }
  }
}

/**
 * A model of the StatefulSet controller with `podManagementPolicy: Parallel`, and of the DNS of its service. It creates
 * and deletes pods as `replicas` says. It replaces outdated ones from the last to the first, each when all later ones
 * are ready, unless the strategy is `OnDelete`. It ignores `minReadySeconds`, so restarts follow each other faster than
 * they do in Kubernetes.
 */
import { rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { expect } from 'vitest';
import type { KubeObject } from '../../deploy/support/kube.ts';
import { eventually } from '../../support/eventually.ts';
import { NAMESPACE, Pod, type PodSpec, WAIT_MS } from './pod.ts';

interface StatefulSet extends KubeObject {
  readonly spec: {
    readonly serviceName: string;
    readonly replicas: number;
    readonly podManagementPolicy?: string;
    readonly updateStrategy?: { readonly type: string };
    readonly template: { readonly spec: PodSpec };
  };
}

const POLL_MS = 100;
/** How long a pod that scaling adds waits for its volume. A node that adds it waits for three seconds. */
const PROVISION_MS = 4_000;

export class Pods implements AsyncDisposable {
  /** Further host names, with their addresses. */
  readonly hosts: Record<string, string> = {};
  readonly #dir: string;
  /** The pods by ordinal, and when their containers start. */
  readonly #pods: { pod: Pod; startMs: number }[] = [];
  /** The pods to delete, by name. */
  readonly #doomed = new Set<string>();
  /** The claims that are deleted once no pod uses them. */
  readonly #doomedClaims = new Set<string>();
  #set: StatefulSet | undefined;
  #isSettled = false;
  #isClosed = false;
  #failure: unknown;
  readonly #controller: Promise<void>;

  /** @param dir See Pod. */
  constructor(dir: string) {
    this.#dir = dir;
    this.#controller = this.#control().catch((error: unknown) => {
      this.#failure = error;
    });
  }

  get all(): readonly Pod[] {
    return this.#pods.map(({ pod }) => pod);
  }

  pod(name: string): Pod {
    return this.all.find((pod) => pod.name === name)!;
  }

  apply(objects: readonly KubeObject[]): void {
    const set = objects.find(({ kind }) => kind === 'StatefulSet') as StatefulSet;
    const service = objects.find(({ kind, metadata }) => kind === 'Service' && metadata.name === set.spec.serviceName);
    expect(set.spec.podManagementPolicy).toBe('Parallel');
    expect(service!.spec).toMatchObject({ clusterIP: 'None', publishNotReadyAddresses: true });
    this.#set = set;
    this.#isSettled = false;
  }

  /** Resolves when the pod has ended, and its successor exists. */
  async deletePod(name: string): Promise<void> {
    this.#doomed.add(name);
    await this.#until(() => !this.#doomed.has(name), `the end of ${name}`);
  }

  deleteClaim(name: string): void {
    this.#doomedClaims.add(name);
  }

  /** Resolves when all pods are current and ready, and deleted claims are gone. */
  async rolledOut(): Promise<void> {
    this.#isSettled = false;
    await this.#until(() => this.#isSettled, 'the rollout');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await this.#controller;
    await Promise.all(this.all.map((pod) => pod.delete('SIGKILL')));
  }

  async #until(isDone: () => boolean, what: string): Promise<void> {
    await eventually(() => this.#failure !== undefined || isDone(), { what, timeoutMs: WAIT_MS }).catch((cause) => {
      const logs = this.all.map(({ name, log }) => `\n${name}: ${log.slice(-1_500)}`).join('');
      throw new Error(cause.message + logs, { cause });
    });
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #control(): Promise<void> {
    for (; !this.#isClosed; await sleep(POLL_MS)) {
      const set = this.#set;
      if (set === undefined) continue;
      await this.#scale(set);
      const isCurrent = await this.#update(set);
      this.#isSettled = isCurrent && set === this.#set && this.#doomedClaims.size === 0;
    }
  }

  async #scale(set: StatefulSet): Promise<void> {
    await Promise.all(this.#pods.splice(set.spec.replicas).map(({ pod }) => pod.delete()));
    for (const claim of this.#doomedClaims) {
      if (!this.all.some(({ name }) => claim === `data-${name}`)) await this.#removeClaim(claim);
    }
    const startMs = performance.now() + (this.#pods.length === 0 ? 0 : PROVISION_MS);
    while (this.#pods.length < set.spec.replicas)
      this.#pods.push({ pod: this.#newPod(set, this.#pods.length), startMs });
    const due = this.#pods.filter((each) => each.startMs <= performance.now()).map(({ pod }) => pod);
    if (due.every(({ isStarted }) => isStarted)) return;
    const names = due.map(({ name, address }) => [`${name}.${set.spec.serviceName}.${NAMESPACE}.svc`, address]);
    // Written atomically, because a node may read the file at any time.
    await writeFile(join(this.#dir, 'names.new'), JSON.stringify({ ...this.hosts, ...Object.fromEntries(names) }));
    await rename(join(this.#dir, 'names.new'), join(this.#dir, 'names'));
    for (const pod of due) if (!pod.isStarted) pod.start();
  }

  /** Replaces at most one pod. Returns true if all are current and ready. */
  async #update(set: StatefulSet): Promise<boolean> {
    const doomed = this.all.findIndex(({ name }) => this.#doomed.has(name));
    if (doomed >= 0) return this.#replace(set, doomed).then(() => false);
    const isRolling = set.spec.updateStrategy?.type !== 'OnDelete';
    for (const [at, pod] of [...this.all.entries()].reverse()) {
      if (isRolling && !isDeepStrictEqual(pod.spec, set.spec.template.spec))
        return this.#replace(set, at).then(() => false);
      if (!(await pod.answers('readinessProbe'))) return false;
    }
    return true;
  }

  async #replace(set: StatefulSet, at: number): Promise<void> {
    const { pod } = this.#pods[at]!;
    await pod.delete();
    if (this.#doomedClaims.has(`data-${pod.name}`)) await this.#removeClaim(`data-${pod.name}`);
    this.#pods[at] = { pod: this.#newPod(set, at), startMs: 0 };
    this.#doomed.delete(pod.name);
  }

  async #removeClaim(name: string): Promise<void> {
    await rm(join(this.#dir, name), { recursive: true });
    this.#doomedClaims.delete(name);
  }

  #newPod({ metadata, spec }: StatefulSet, at: number): Pod {
    return new Pod(`${metadata.name}-${at}`, spec.template.spec, this.#dir);
  }
}

/** Types the commands of docs/kubernetes.md. Helm and Kustomize render for real, and pods.ts plays the cluster. */
import { execFileSync } from 'node:child_process';
import { cp, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, type TestContext } from 'vitest';
import { CHART, Kube, type KubeObject, objectsIn } from '../../deploy/support/kube.ts';
import { blocksOf, wordsOf } from '../../deploy/support/manual.ts';
import { logdriveOk } from '../../support/command.ts';
import { Pods } from './pods.ts';

export class Operator implements AsyncDisposable {
  readonly pods: Pods;
  /** The working directory, which also has the secrets and claims. */
  readonly dir: string;
  /** What was applied last. */
  objects: readonly KubeObject[] = [];
  readonly #kube: Kube;
  readonly #values: object;
  #flags: readonly string[] = [];

  /** @param values Apply to every release, unless a command sets them. */
  static async create(context: TestContext, values: object = {}): Promise<Operator> {
    return new Operator(await Kube.offline(context), values);
  }

  private constructor(kube: Kube, values: object) {
    this.#kube = kube;
    this.#values = values;
    this.dir = kube.dir;
    this.pods = new Pods(kube.dir);
  }

  /** Creates a token as docs/security.md does, in the file `token`. */
  createToken(): void {
    execFileSync('sh', ['-ec', blocksOf('security', 'The first token from a secret', 'sh')[0]!], { cwd: this.dir });
  }

  /** Runs the lines one after the other, and expects each to succeed. Returns what the commands in pods printed. */
  async type(lines: string): Promise<string> {
    let output = '';
    for (const line of lines.split('\n')) output += (await this.#run(line)) ?? '';
    return output;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.pods[Symbol.asyncDispose]();
  }

  async #run(line: string): Promise<string | undefined> {
    /** The words after `start`, if the line begins with it. */
    const after = (start: string): string[] | undefined =>
      `${line} `.startsWith(`${start} `) ? wordsOf(line).slice(wordsOf(start).length) : undefined;
    const commands: Record<string, (words: string[]) => Promise<unknown>> = {
      [`helm install logdrive ${CHART}`]: (flags) => this.#release(flags),
      [`helm upgrade logdrive ${CHART} --reset-then-reuse-values`]: (flags) =>
        this.#release([...this.#flags, ...flags]),
      'kubectl apply -k': async ([path]) => this.#apply(await this.#kube.ok('kubectl', ['kustomize', path!])),
      'kubectl rollout status statefulset/logdrive': () => this.pods.rolledOut(),
      'kubectl wait statefulset/logdrive': () => this.pods.rolledOut(),
      'kubectl wait': async (words) => {
        // deletePod() has already waited for the creation.
        if (words.includes('--for=create')) return;
        for (const word of words)
          if (word.startsWith('pod/')) await this.pods.pod(word.slice(4)).passes('readinessProbe');
      },
      'kubectl create secret generic': ([name, , source]) => this.#createSecret(name!, source!),
      'kubectl delete pod': ([name]) => this.pods.deletePod(name!),
      'kubectl delete pvc': async (words) => {
        for (const name of words) if (name !== '--wait=false') this.pods.deleteClaim(name);
        if (!words.includes('--wait=false')) await this.pods.rolledOut();
      },
      'kubectl exec': async ([pod, , , ...words]) => {
        const { code, stdout, stderr } = await this.pods.pod(pod!).exec(words);
        expect(code, `${line}\n${stderr}`).toBe(0);
        return stderr + stdout;
      },
      'logdrive cert create': ([hosts, , out]) => logdriveOk(['cert', 'create', hosts!, '--out', join(this.dir, out!)]),
    };
    const start = Object.keys(commands).find((each) => after(each) !== undefined);
    if (start === undefined) throw new Error(`there is no model of this command: ${line}`);
    const result = await commands[start]!(after(start)!);
    return typeof result === 'string' ? result : undefined;
  }

  async #release(flags: readonly string[]): Promise<void> {
    this.#flags = flags;
    this.#apply(await this.#kube.render(flags, this.#values));
  }

  #apply(manifests: string): void {
    this.objects = objectsIn(manifests);
    this.pods.apply(this.objects);
  }

  /** @param source The value of --from-file: a folder, or a file that gives its name to the key. */
  async #createSecret(name: string, source: string): Promise<void> {
    await mkdir(join(this.dir, name));
    await cp(join(this.dir, source), join(this.dir, name, source.includes('/') ? '' : source), { recursive: true });
  }
}

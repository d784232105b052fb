/**
 * Downloads and builds the other systems into a directory outside the repository, with go, mvn and npm. It only runs
 * when it is called explicitly. Programs that require root are not installed.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Peer } from './peer.ts';
import { onPath, type PeersDir } from './peers-dir.ts';

/** Fixed versions, so that results can be compared. */
const VERSIONS = {
  'nats-server': 'v2.15.2',
  kafka: '4.1.2',
} as const;

const PACKAGES: Readonly<Record<string, string>> = {
  '@nats-io/transport-node': '3.4.0',
  '@nats-io/jetstream': '3.4.0',
  kafkajs: '2.2.4',
  '@platformatic/kafka': '2.15.0',
  redis: '6.3.1',
  bullmq: '6.9.0',
  ioredis: '5.11.1',
  'pg-boss': '12.40.0',
  '@event-driven-io/emmett': '0.42.0',
  '@event-driven-io/emmett-postgresql': '0.42.0',
};

/** A project without code that only has dependencies: the servers and their tools. */
const KAFKA_POM = `<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>logdrive.bench</groupId>
  <artifactId>kafka</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>${VERSIONS.kafka}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-tools</artifactId>
      <version>${VERSIONS.kafka}</version>
    </dependency>
  </dependencies>
</project>
`;

interface Step {
  readonly what: string;
  /** A program that must already be installed on the system. */
  readonly needs: string;
  /** Names of the systems that require it. */
  readonly peers: readonly string[];
  run(tools: PeersDir): Promise<void>;
}

const STEPS: readonly Step[] = [
  {
    what: 'npm clients',
    needs: 'npm',
    peers: ['nats', 'nats-always', 'kafka', 'redis', 'bullmq', 'bullmq-always', 'pg-boss'],
    async run(tools) {
      await mkdir(tools.npmDir, { recursive: true });
      await writeFile(
        join(tools.npmDir, 'package.json'),
        JSON.stringify({ private: true, dependencies: PACKAGES }, undefined, 2),
      );
      // The install scripts of the packages are not run.
      await command('npm', ['install', '--ignore-scripts', '--no-audit', '--no-fund'], tools.npmDir);
    },
  },
  {
    what: `nats-server ${VERSIONS['nats-server']}`,
    needs: 'go',
    peers: ['nats', 'nats-always'],
    async run(tools) {
      const bin = join(tools.path, 'bin');
      await mkdir(bin, { recursive: true });
      const module = `github.com/nats-io/nats-server/v2@${VERSIONS['nats-server']}`;
      await command('go', ['install', '-p', '1', module], tools.path, { GOBIN: bin });
    },
  },
  {
    what: `Kafka ${VERSIONS.kafka}`,
    needs: 'mvn',
    peers: ['kafka'],
    async run(tools) {
      const dir = join(tools.path, 'kafka');
      // Removes jars of other versions, which would also be on the class path.
      await rm(tools.jarsDir, { recursive: true, force: true });
      await mkdir(dir, { recursive: true });
      await writeFile(join(dir, 'pom.xml'), KAFKA_POM);
      await command('mvn', ['-q', '-B', 'dependency:copy-dependencies', `-DoutputDirectory=${tools.jarsDir}`], dir);
    },
  },
];

/** @returns the number of failed steps. Errors and missing programs are printed. */
export async function install(
  tools: PeersDir,
  peers: readonly Peer[],
  log: (line: string) => void,
  steps: readonly Step[] = STEPS,
): Promise<number> {
  await mkdir(tools.path, { recursive: true });
  log(`peers are installed in ${tools.path}`);
  let failures = 0;
  for (const step of steps.filter((each) => peers.some((peer) => each.peers.includes(peer.name)))) {
    try {
      if (onPath(step.needs) === undefined) throw new Error(`${step.needs} is not on PATH`);
      log(`${step.what} ...`);
      await step.run(tools);
    } catch (error) {
      failures++;
      log(`${step.what} failed: ${(error as Error).message}`);
    }
  }
  for (const peer of peers) {
    const missing = await peer.missing(tools);
    log(`${peer.name}: ${missing.length === 0 ? 'ready' : `missing ${missing.join('; ')}`}`);
  }
  return failures;
}

/** The output is forwarded to stderr. */
async function command(
  program: string,
  args: readonly string[],
  cwd: string,
  env: Readonly<Record<string, string>> = {},
): Promise<void> {
  const child = spawn(program, args, { cwd, stdio: ['ignore', 2, 2], env: { ...process.env, ...env } });
  const [code, signal] = (await once(child, 'close')) as [number | null, NodeJS.Signals | null];
  if (code !== 0) throw new Error(`${program} ${args.join(' ')} ended with ${signal ?? `code ${code}`}`);
}

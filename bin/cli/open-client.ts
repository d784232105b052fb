/** Opens a client for one command, from the flags that all client commands share. */

import { UsageError } from '../../src/base/usage-error.ts';
import { type Client, type ConnectOptions, connect } from '../../src/client/index.ts';
import { connectToLocalNode, type LocalNode } from '../../src/client/local-node.ts';
import { tokenIn, variableIn } from '../../src/config/text.ts';
import { certificateReader, readTextFile } from '../../src/config/text-file.ts';
import { LogError } from '../../src/protocol/index.ts';
import { CLIENT_FLAGS, DATA_DIR_VARIABLE, type Invocation, TOKEN_VARIABLE } from './command.ts';
import { parseTimeoutMs } from './values.ts';

/** The connect timeout is long enough for an election, and short enough to report a wrong address quickly. */
const CONNECT_TIMEOUT_MS_MAX = 5_000;
const EXPLAIN_MS = 1_000;

/** --timeout: maximum duration of one request, including retries. */
export function requestTimeoutMs(invocation: Invocation): number {
  return parseTimeoutMs('--timeout', invocation.text('timeout')!);
}

/** Runs `use` with a client, and closes the client afterwards. */
export async function withClient(
  invocation: Invocation,
  use: (client: Client) => Promise<void>,
  options: Pick<ConnectOptions, 'clientId' | 'discover' | 'requestTimeoutMs'> = {},
): Promise<void> {
  const timeoutMs = options.requestTimeoutMs ?? requestTimeoutMs(invocation);
  const times = { connectTimeoutMs: Math.min(timeoutMs, CONNECT_TIMEOUT_MS_MAX), requestTimeoutMs: timeoutMs };
  const common = { clientId: options.clientId ?? 'logdrive-cli', ...times };
  const node = await localNodeOf(invocation);
  const client =
    node === undefined
      ? await connect(invocation.text('server')!, { ...common, ...securityOf(invocation), ...options, ...times })
      : await connectToLocalNode(node, common);
  try {
    await use(client);
  } catch (error) {
    throw await explained(error, client);
  } finally {
    await client.close();
  }
}

/**
 * Adds a missing majority to a timeout error. A change waits for a majority, so without one the request times out
 * before the node can report the cause.
 */
async function explained(error: unknown, client: Client): Promise<unknown> {
  if (!LogError.is(error) || error.code !== 'TIMEOUT') return error;
  const signal = AbortSignal.timeout(EXPLAIN_MS);
  const cluster = await client.admin.cluster({ signal }).catch(() => undefined);
  if (cluster === undefined || cluster.catalogLeader !== undefined) return error;
  const { message, outcome, details } = error;
  const what = 'Fewer than a majority of the nodes run, and changes need one: start the others.';
  return new LogError('TIMEOUT', `${message} ${what}`, { outcome, details, cause: error });
}

/** Flags that name other nodes, or another caller. */
const OTHERS = ['server', 'token-file', 'ca'] as const;

/** The node of --data-dir, or of the container that the command runs in. */
async function localNodeOf(invocation: Invocation): Promise<LocalNode | undefined> {
  const { env } = invocation.process;
  const given = invocation.given();
  const dataDir = invocation.text('data-dir');
  const other = OTHERS.find((flag) => given[flag] !== undefined);
  if (dataDir !== undefined) {
    if (other !== undefined) throw new UsageError(`--data-dir names the node and has a token: omit --${other}`);
    return await nodeOf(dataDir);
  }
  const variables = [TOKEN_VARIABLE, ...OTHERS.flatMap((flag) => CLIENT_FLAGS[flag]!.env ?? [])];
  const inContainer = variableIn(env, DATA_DIR_VARIABLE);
  const isElsewhere = other !== undefined || variables.some((name) => variableIn(env, name) !== undefined);
  if (inContainer === undefined || isElsewhere) return undefined;
  try {
    return await nodeOf(inContainer);
  } catch (error) {
    invocation.terminal.debug(`${DATA_DIR_VARIABLE} is not used: ${(error as Error).message}`);
    return undefined;
  }
}

/** The reader of admin.json is imported lazily, because it depends on the storage module. */
async function nodeOf(dataDir: string): Promise<LocalNode> {
  const { readAdminFile } = await import('./admin-file.ts');
  return await readAdminFile(dataDir);
}

/** @param side The prefix of the flags, such as `from-`, in a command that connects to two clusters. */
export function securityOf(invocation: Invocation, side = ''): Pick<ConnectOptions, 'auth' | 'ca' | 'plaintext'> {
  const [tokenFlag, caFlag] = [`${side}token-file`, `${side}ca`];
  const tokenFile = invocation.text(tokenFlag);
  const ca = invocation.text(caFlag);
  return {
    ...(tokenFile !== undefined && { auth: { token: tokenReader(tokenFile, `--${tokenFlag}`) } }),
    ...(ca !== undefined && { ca: certificateReader(ca, `--${caFlag}`) }),
    plaintext: invocation.isOn('plaintext'),
  };
}

/** Reads the file again for each new token, because it may be replaced while a command runs. */
function tokenReader(path: string, flag: string): () => string {
  const read = (): string => readTextFile(path, flag);
  let first: string | undefined = read();
  if (tokenIn(first) === undefined) {
    const what = first.trim() === '' ? 'is empty' : 'does not contain a token and nothing else';
    throw new UsageError(`${flag}: ${path} ${what}`);
  }
  return () => {
    // A pipe, as in `--token-file <(command)`, can be read once.
    const token = first ?? read();
    first = undefined;
    return token;
  };
}

/** Parses NAME=HOST[,HOST...]: a node id, and the addresses under which others reach that node. */
import { isIP } from 'node:net';
import { domainToASCII } from 'node:url';
import { UsageError } from '../../../src/base/usage-error.ts';
import { nodeIdProblem } from '../../../src/protocol/index.ts';

const HOST_CHARS_MAX = 253;
/** Underscores are not valid in domain names, but container engines put them into host names. */
const HOST = /^(\*\.)?([a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?\.)*[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$/;

export interface NodeHosts {
  readonly node: string;
  readonly hosts: readonly string[];
}

/** @throws UsageError */
export function parseNodes(words: readonly string[]): NodeHosts[] {
  const nodes = words.map(parseNode);
  const twice = nodes.find(({ node }, at) => nodes.findIndex((other) => other.node === node) !== at);
  if (twice === undefined) return nodes;
  throw new UsageError(`node ${twice.node} is given twice; separate its hosts with commas: ${twice.node}=HOST,HOST`);
}

function parseNode(word: string): NodeHosts {
  const at = word.indexOf('=');
  if (at === -1) throw new UsageError(`'${word}' must be NAME=HOST, such as n1=10.0.0.1 or n1=n1.example,10.0.0.1`);
  const node = word.slice(0, at);
  const problem = nodeIdProblem(node);
  if (problem !== undefined) throw new UsageError(`'${word}': '${node}' is not a node id. ${problem}`);
  return {
    node,
    hosts: word
      .slice(at + 1)
      .split(',')
      .map((text) => parseHost(text.trim(), word)),
  };
}

function parseHost(text: string, word: string): string {
  const refuse = (why: string): never => {
    throw new UsageError(`'${word}': ${why}`);
  };
  if (text === '') refuse('a host is missing; give the address under which others reach the node');
  if (text.includes('/')) refuse(`'${text}' must be a host alone, without https:// and without a path`);
  const address = /^\[(.*)\]$/.exec(text)?.[1] ?? text;
  if (isIP(address) !== 0) {
    if (address.includes('%')) refuse(`'${text}' must be an address without a network interface`);
    // A node that listens on all interfaces still has one address for each of its peers.
    if (/^[0.:]+$/.test(address))
      refuse(`nothing can connect to ${text}; give the address under which others reach the node`);
    return address;
  }
  if (/:\d*$/.test(text)) refuse(`'${text}' must be a host without a port; certificates are valid for every port`);
  // The name is normalized to the form that requests use: lower case, and punycode for other alphabets.
  const [wildcard, name] = text.startsWith('*.') ? ['*.', text.slice(2)] : ['', text];
  const host = wildcard + domainToASCII(name.replace(/\.$/, ''));
  if (host.length > HOST_CHARS_MAX || !HOST.test(host)) refuse(`'${text}' is neither an IP address nor a host name`);
  return host;
}

/** Code blocks of the manual, so that tests run what it prints. */
import { readFileSync } from 'node:fs';
import { parse } from 'yaml';

/** The blocks in this language under a heading, up to the next heading. */
export function blocksOf(page: string, heading: string, language: string): string[] {
  const sections = readFileSync(`docs/${page}.md`, 'utf8').split(/^#+ (?=[A-Z])/m);
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? '';
  const blocks = [...section.matchAll(/^```(\w+)\n(.*?)\n```$/gms)].filter(([, name]) => name === language);
  if (blocks.length === 0) throw new Error(`docs/${page}.md has no ${language} block under "${heading}"`);
  return blocks.map(([, , text]) => text!);
}

/** Splits a command line. Single quotes may enclose a word. */
export function wordsOf(line: string): string[] {
  return line.split(/ +/).map((word) => word.replace(/^'(.*)'$/, '$1'));
}

/** The values of docs/kubernetes.md for a chart with TLS and every option. */
export function valuesOfManual(): Record<string, object> {
  const options = ['Ingress', 'Monitoring', 'Backups'].map((heading) =>
    parse(blocksOf('kubernetes', heading, 'yaml')[0]!),
  );
  return Object.assign({ tls: { enabled: true }, auth: { firstTokenSecret: 'logdrive-admin' } }, ...options);
}

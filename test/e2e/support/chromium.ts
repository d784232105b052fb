/** Finds an installed Chromium; nothing is downloaded. */
import { execFileSync } from 'node:child_process';
import { createHash, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';

const PLACES = ['/usr/bin/chromium', '/usr/bin/chromium-browser', '/usr/bin/google-chrome'];

const ARGS = [
  '--headless',
  '--no-sandbox',
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
];

export function findChromium(): string | undefined {
  return [process.env.LOGDRIVE_CHROMIUM ?? '', ...PLACES].find((path) => path !== '' && existsSync(path));
}

/** @param home The home folder, in which Chromium finds the authorities that its user has installed. */
export function launchChromium(executablePath: string, args: readonly string[] = [], home?: string): Promise<Browser> {
  const env = { ...process.env, ...(home !== undefined && { HOME: home }) };
  return chromium.launch({ executablePath, args: [...ARGS, ...args], env, timeout: 0 });
}

/** Installs an authority in a home folder, as Chromium's settings do. It needs `certutil`. */
export function installAuthority(home: string, caFile: string): void {
  const folder = join(home, '.pki/nssdb');
  mkdirSync(folder, { recursive: true });
  execFileSync('certutil', ['-d', `sql:${folder}`, '-N', '--empty-password']);
  execFileSync('certutil', ['-d', `sql:${folder}`, '-A', '-t', 'C,,', '-n', 'logdrive', '-i', caFile]);
}

/** Opens a page whose waits end only with the test timeout. */
export async function newPage(browser: Browser, options: BrowserContextOptions = {}): Promise<Page> {
  const page = await browser.newPage(options);
  page.setDefaultTimeout(0);
  return page;
}

/** The argument that makes a browser trust certificates, given as PEM text. */
export function trustIn(...certificates: readonly string[]): string {
  const keys = certificates.map((text) => new X509Certificate(text).publicKey.export({ type: 'spki', format: 'der' }));
  const hashes = keys.map((key) => createHash('sha256').update(key).digest('base64'));
  return `--ignore-certificate-errors-spki-list=${hashes.join()}`;
}

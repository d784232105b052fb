import { PassThrough } from 'node:stream';
import { describe, expect, test } from 'vitest';
import { ByteSink } from '../../../bin/cli/byte-sink.ts';
import { Terminal, type TerminalOptions } from '../../../bin/cli/terminal.ts';

function terminal(options: Partial<TerminalOptions> & { readonly isTTY?: boolean } = {}) {
  const { isTTY = false, ...rest } = options;
  const stderr = Object.assign(new PassThrough(), { isTTY, columns: 20 });
  const out = new ByteSink(new PassThrough(), () => undefined);
  const made = new Terminal(out, stderr, { isColoured: true, isQuiet: false, isVerbose: false, ...rest });
  return { terminal: made, stderr, output: () => String(stderr.read(stderr.readableLength) ?? '') };
}

describe('Terminal', () => {
  test('prints details only with --verbose', () => {
    const usual = terminal();
    usual.terminal.info('output');
    usual.terminal.debug('detail');
    usual.terminal.warn('complaint');
    expect(usual.output()).toBe('output\ncomplaint\n');
    const verbose = terminal({ isVerbose: true });
    verbose.terminal.debug('detail');
    expect(verbose.output()).toBe('detail\n');
  });

  test('prints only warnings with --quiet', () => {
    const { terminal: quiet, output } = terminal({ isQuiet: true, isTTY: true });
    quiet.info('output');
    quiet.progress('10 %');
    quiet.warn('complaint');
    expect(output()).toBe('complaint\n');
  });

  test('shows progress only on a terminal, in one line, and clears it before other output', () => {
    const piped = terminal();
    piped.terminal.progress('10 %');
    expect([piped.terminal.showsProgress, piped.output()]).toEqual([false, '']);
    const { terminal: shown, output } = terminal({ isTTY: true });
    shown.progress('a line that is longer than the terminal is wide');
    shown.info('output');
    shown.info('again');
    expect(output()).toBe('\r\u001b[2Ka line that is long\r\u001b[2Koutput\nagain\n');
  });

  test('uses colours only on a terminal, and not with --no-color', () => {
    expect(terminal({ isTTY: true }).terminal.bold('x')).toBe('\u001b[1mx\u001b[22m');
    expect(terminal({ isTTY: true, isColoured: false }).terminal.bold('x')).toBe('x');
    expect(terminal().terminal.bold('x')).toBe('x');
  });

  test('escapes control characters of messages and indents their further lines, also in a pipe', () => {
    const { terminal: shown, output } = terminal({ isTTY: true });
    shown.warn('a\u001b[2J\n\tb');
    shown.progress('\u001b[2J');
    expect(output()).toBe('a\\u001b[2J\n  \tb\n\r\u001b[2K\\u001b[2J');
    const piped = terminal();
    piped.terminal.warn('a\u001b[2J\r\nlogdrive: forged\n\n  indented');
    expect(piped.output()).toBe('a\\u001b[2J\\u000d\n  logdrive: forged\n\n  indented\n');
  });

  test('ignores a closed stderr', () => {
    const { terminal: deaf, stderr } = terminal();
    stderr.destroy(Object.assign(new Error('write EPIPE'), { code: 'EPIPE' }));
    expect(() => deaf.info('into the void')).not.toThrow();
  });
});

/** docs/metrics.md, the table of src/base/metrics.ts, a real scrape and the reporting code name the same metrics. */
import { readdirSync, readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { METRICS, type MetricName } from '../../src/base/metrics.ts';
import { PrometheusMetrics } from '../../src/server/prometheus.ts';

const names = Object.keys(METRICS) as MetricName[];

function sources(): string {
  const files = ['src', 'storage'].flatMap((folder) =>
    readdirSync(folder, { recursive: true, encoding: 'utf8' })
      .filter((path) => path.endsWith('.ts') && path !== 'metrics.ts')
      .map((path) => `${folder}/${path}`),
  );
  return files.map((path) => readFileSync(path, 'utf8')).join('\n');
}

describe('the metrics', () => {
  test('have one documented row each with name, kind, labels and description', () => {
    const rows = readFileSync('docs/metrics.md', 'utf8')
      .split('\n')
      .filter((line) => line.startsWith('| `logdrive_'));
    const expected = names.map((name) => {
      const { kind, labels, help } = METRICS[name];
      return `| \`${name}\` | ${kind} | ${labels.map((label) => `\`${label}\``).join(', ')} | ${help} |`;
    });
    expect(rows.sort()).toEqual(expected.sort());
  });

  test('are all reported by the code', () => {
    const text = sources();
    expect(names.filter((name) => !text.includes(`'${name}'`))).toEqual([]);
  });

  test('have their unit in the name, as Prometheus recommends', () => {
    const counters = names.filter((name) => METRICS[name].kind === 'counter');
    expect(counters.filter((name) => !name.endsWith('_total'))).toEqual([]);
    const others = names.filter((name) => METRICS[name].kind !== 'counter');
    expect(others.filter((name) => name.endsWith('_total'))).toEqual([]);
    expect(names.filter((name) => /_(ms|millis|kb|mb)(_|$)/.test(name))).toEqual([]);
  });

  test('are all in a scrape, without others', async () => {
    const metrics = new PrometheusMetrics({ node: 'n1', version: '1' });
    const found = [...(await metrics.scrape()).matchAll(/^# TYPE (\S+) (\S+)$/gm)].map(([, name, kind]) => [
      name,
      kind,
    ]);
    expect(found.sort()).toEqual(names.map((name) => [name, METRICS[name].kind]).sort());
  });

  test('have ascending buckets exactly if they are histograms', () => {
    for (const name of names) {
      const { kind, buckets } = METRICS[name];
      expect(buckets !== undefined, name).toBe(kind === 'histogram');
      expect(buckets ?? []).toEqual([...(buckets ?? [])].sort((a, b) => a - b));
    }
  });
});

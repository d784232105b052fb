/**
 * The alerts and the dashboard of docs/deploy; test/processes/monitoring runs them against real nodes. `UPDATE_DOCS=1`
 * rewrites the table of alerts in docs/metrics.md.
 */
import { readFileSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { MIRROR_METRICS } from '../../bin/commands/mirror/lag-server.ts';
import { METRICS, type MetricName } from '../../src/base/metrics.ts';
import { BACKUP_METRICS } from '../../src/tools/backup/repository/continuous.ts';
import { expectPart } from '../support/document-part.ts';
import { expectAccepted } from '../support/tools.ts';
import { ALERTS, PANELS } from './support/monitoring.ts';

const CASES = 'test/deploy/alerts.cases.yaml';
const queries = PANELS.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));

/** The metrics of a query. A histogram is queried by its series. */
function metricsIn(query: string): string[] {
  return (query.match(/logdrive_\w+/g) ?? []).map((name) => {
    const histogram = name.replace(/_(bucket|sum|count)$/, '');
    return METRICS[histogram as MetricName]?.kind === 'histogram' ? histogram : name;
  });
}

describe('docs/deploy/alerts.yaml', () => {
  test('fires when it should, and stays silent through restarts, upgrades and new topics', {
    tags: 'slow',
  }, (context) => {
    expectAccepted(context, 'promtool', ['test', 'rules', CASES, 'test/deploy/alerts-over-days.cases.yaml']);
  });

  test('has a case for each alert', () => {
    const cases = readFileSync(CASES, 'utf8');
    expect(ALERTS.filter(({ alert }) => !cases.includes(`"${alert}"`))).toEqual([]);
  });

  test('uses metrics that exist', () => {
    for (const { alert, expr } of ALERTS) {
      expect(metricsIn(expr), alert).not.toEqual([]);
      expect(
        metricsIn(expr).filter((name) => !(name in METRICS || name in MIRROR_METRICS || name in BACKUP_METRICS)),
        alert,
      ).toEqual([]);
    }
  });

  test('is listed in docs/metrics.md', () => {
    const rows = ALERTS.map(({ alert, annotations: { summary, description, runbook } }) => {
      expect(runbook, `the runbook of ${alert}`).toEqual(expect.stringMatching(/^docs\/.+\.md#/));
      return `| [\`${alert}\`](${runbook.replace('docs/', '')}) | ${summary} | ${description} |`;
    });
    const text = ['| Alert | What is wrong | What to do |', '| --- | --- | --- |', ...rows].join('\n');
    expectPart({ document: 'docs/metrics.md', name: 'alerts', writer: 'docs/deploy/alerts.yaml' }, text);
  });
});

describe('docs/deploy/dashboard.json', () => {
  test('has valid queries', { tags: 'slow' }, async (context) => {
    const rules = queries.map((query, at) => ({
      record: `panel:${at}`,
      expr: query.replaceAll('$__rate_interval', '5m'),
    }));
    const folder = await mkdtemp(join(tmpdir(), 'logdrive-dashboard-'));
    context.onTestFinished(() => rm(folder, { recursive: true }));
    await writeFile(join(folder, 'rules'), JSON.stringify({ groups: [{ name: 'panels', rules }] }));
    expectAccepted(context, 'promtool', ['check', 'rules', join(folder, 'rules')]);
  });

  test('uses metrics that exist', () => {
    expect(queries.length).toBeGreaterThan(20);
    expect(queries.flatMap(metricsIn).filter((name) => !(name in METRICS))).toEqual([]);
  });
});

/** The alerts and the dashboard of docs/deploy. */
import { readFileSync } from 'node:fs';
import { parse } from 'yaml';

export interface Alert {
  readonly alert: string;
  readonly expr: string;
  readonly for?: string;
  readonly annotations: { readonly summary: string; readonly description: string; readonly runbook: string };
}

export interface Panel {
  readonly title: string;
  readonly type: string;
  readonly targets?: readonly { readonly expr: string; readonly instant?: boolean }[];
  readonly fieldConfig?: {
    readonly defaults: {
      readonly thresholds?: { readonly steps: readonly { readonly color: string; readonly value: number | null }[] };
      readonly mappings?: readonly {
        readonly options: { readonly match: string; readonly result: { readonly color: string } };
      }[];
    };
  };
}

export const ALERTS: readonly Alert[] = parse(readFileSync('docs/deploy/alerts.yaml', 'utf8')).groups[0].rules;
export const PANELS: readonly Panel[] = JSON.parse(readFileSync('docs/deploy/dashboard.json', 'utf8')).panels;

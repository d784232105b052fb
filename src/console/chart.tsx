/** A line chart of the last minutes. The SVG stretches to the width of its card, so the labels are HTML beside it. */

import type { JSX } from 'preact';
import { dateTime } from './format.ts';
import { outage } from './session.ts';

const WIDTH = 1_000;
const HEIGHT = 100;
const MINUTES_MIN = 5;

export interface ChartProps {
  readonly title: string;
  /** The samples, oldest first. An unknown sample is null. */
  readonly values: readonly (number | null)[];
  /** The interval between two samples. */
  readonly stepMs: number;
  /** The longest time span that the chart shows. */
  readonly minutes: number;
  readonly format: (value: number) => string;
  /** Why the samples may be stale. */
  readonly problem: string | undefined;
}

export function Chart({ title, values, stepMs, minutes, format, problem }: ChartProps): JSX.Element {
  // A node that has just started has a short history.
  const shownMinutes = Math.min(minutes, Math.max(MINUTES_MIN, Math.ceil((values.length * stepMs) / 60_000)));
  const spanMs = 60_000 * shownMinutes;
  const most = roundedUp(Math.max(...values.map((value) => value ?? 0), 0));
  // The line breaks at each unknown sample. A single point is drawn as a zero-length line with round caps.
  const line = values
    .map((value, at) => {
      if (value === null) return '';
      const ageMs = (values.length - 1 - at) * stepMs;
      const point = `${(WIDTH * (1 - ageMs / spanMs)).toFixed(1)},${(HEIGHT * (1 - value / most)).toFixed(1)}`;
      return values[at - 1] == null ? `M${point}h0` : `L${point}`;
    })
    .join('');
  const latest = values.at(-1);
  const current = latest == null ? 'no current value' : `now ${format(latest)}`;
  const now = problem === undefined && outage.value === undefined ? current : 'out of date';
  const nowMs = Date.now();
  return (
    <section class="card">
      <h2>
        {title}{' '}
        <span class="quiet">
          last {shownMinutes} minutes, {now}
        </span>
      </h2>
      <div class="chart" role="img" aria-label={`${title} in the last ${shownMinutes} minutes, ${now}`}>
        <div class="values">
          {[most, most / 2, 0].map((value) => (
            <span key={value}>{format(value)}</span>
          ))}
        </div>
        <svg viewBox={`0 0 ${WIDTH} ${HEIGHT}`} preserveAspectRatio="none" aria-hidden="true">
          {[0, HEIGHT / 2, HEIGHT].map((y) => (
            <path key={y} class="grid" d={`M0,${y}H${WIDTH}`} />
          ))}
          {line !== '' && <path class="line" d={line} />}
        </svg>
        <div class="times">
          {[1, 0.5, 0].map((part) => (
            <span key={part}>{dateTime(nowMs - part * spanMs).slice(11, 16)}</span>
          ))}
        </div>
      </div>
    </section>
  );
}

/** Rounds up to 1, 2 or 5 times a power of ten, so that the axis labels are short. */
function roundedUp(value: number): number {
  if (value <= 0) return 1;
  const unit = 10 ** Math.floor(Math.log10(value));
  return unit * [1, 2, 5, 10].find((factor) => factor * unit >= value)!;
}

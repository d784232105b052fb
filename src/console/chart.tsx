/** A line chart of the last minutes. The SVG stretches to the width of its card, so the labels are HTML beside it. */
import type { JSX } from 'preact';
import { dateTime } from './format.ts';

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
}

export function Chart({ title, values, stepMs, minutes, format }: ChartProps): JSX.Element {
  // A node that has just started has a short history.
  const shownMinutes = Math.min(minutes, Math.max(MINUTES_MIN, Math.ceil((values.length * stepMs) / 60_000)));
  const spanMs = 60_000 * shownMinutes;
  const known = values.flatMap((value, at) =>
    value === null ? [] : [{ value, ageMs: (values.length - 1 - at) * stepMs }],
  );
  const most = roundedUp(Math.max(...known.map(({ value }) => value), 0));
  const points = known.map(({ value, ageMs }) => {
    return `${(WIDTH * (1 - ageMs / spanMs)).toFixed(1)},${(HEIGHT * (1 - value / most)).toFixed(1)}`;
  });
  const latest = known.at(-1);
  const now = latest === undefined ? 'no values yet' : `now ${format(latest.value)}`;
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
          {/* A single point is drawn as a zero-length line with round caps. */}
          {points.length > 0 && <path class="line" d={`M${points.join('L')}h0`} />}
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

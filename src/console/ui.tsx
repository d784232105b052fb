/** Components that all screens share. Data from the cluster is always rendered as text nodes. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { dateTime, escapeBidi, zonedTime } from './format.ts';

export function Heading({ title, children }: { title: string; children?: ComponentChildren }): JSX.Element {
  useEffect(() => {
    document.title = `${escapeBidi(title)} – logdrive`;
  }, [title]);
  return (
    <header class="heading">
      <h1>{title}</h1>
      {children}
    </header>
  );
}

/** The input that filters a list by name. */
export function NameFilter({ text, onText }: { text: string; onText: (text: string) => void }): JSX.Element {
  return (
    <label>
      Filter <input value={text} onInput={({ currentTarget }) => onText(currentTarget.value)} />
    </label>
  );
}

export function hasText(name: string, text: string): boolean {
  return name.toLowerCase().includes(text.trim().toLowerCase());
}

/** Shows an error, such as why data is missing or stale. */
export function Alert({
  text,
  children,
}: {
  text: string | undefined;
  children?: ComponentChildren;
}): JSX.Element | null {
  return text === undefined ? null : (
    <p class="alert" role="alert">
      <span aria-hidden="true">▲ </span>
      {text} {children}
    </p>
  );
}

/** A date and time, which wrap only between the two, or a dash if there is none. */
export function Time({ ms }: { ms: number | null | undefined }): JSX.Element {
  if (ms == null) return <span>–</span>;
  const [date, time] = dateTime(ms).split(' ');
  return (
    <span title={zonedTime(ms)}>
      <span class="nowrap">{date}</span> <span class="nowrap">{time}</span>
    </span>
  );
}

const TONES: Readonly<Record<string, string>> = {
  completed: 'good',
  postponed: 'fair',
  overdue: 'fair',
  dead: 'bad',
  rejected: 'bad',
  failing: 'bad',
};

/** The state of a job or a schedule as a colored badge. */
export function State({ name }: { name: string }): JSX.Element {
  return <span class={`badge state ${TONES[name] ?? ''}`}>{name}</span>;
}

export function Facts({ rows }: { rows: readonly (readonly [string, ComponentChildren])[] }): JSX.Element {
  return (
    <dl class="facts">
      {rows.map(([name, value], at) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: A record can have several headers with one name.
        <div key={`${at} ${name}`}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

interface Tab {
  readonly title: string;
  readonly badge?: string | undefined;
  readonly href: string;
  readonly isCurrent: boolean;
}

export function Tabs({ tabs }: { tabs: readonly Tab[] }): JSX.Element {
  return (
    <nav class="tabs" aria-label="Sections">
      {tabs.map(({ title, badge, href, isCurrent }) => (
        <a key={title} href={href} aria-current={isCurrent ? 'page' : undefined}>
          {title} {badge !== undefined && <span class="badge">{badge}</span>}
        </a>
      ))}
    </nav>
  );
}

export function Copy({ label, text }: { label: string; text: () => string }): JSX.Element {
  const [result, setResult] = useState('');
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(text());
      setResult('Copied');
    } catch {
      // Without TLS, browsers allow clipboard access only on localhost.
      setResult('The browser denied clipboard access. Copy it manually.');
    }
  };
  return (
    <>
      <button type="button" onClick={copy}>
        {label}
      </button>
      {/* The status is outside the button, so that screen readers keep announcing the button's name. */}
      <span role="status" class="quiet">
        {result}
      </span>
    </>
  );
}

/** One record as JSON, text or hex, with its headers. */

import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { Excerpt } from './excerpt.tsx';
import { size, zonedTime } from './format.ts';
import { bestView, type Entry, preview, shownAs, type View } from './record-text.ts';
import { linkTo } from './route.ts';
import { save } from './save.ts';
import { Copy, Facts } from './ui.tsx';

const VIEWS: readonly View[] = ['JSON', 'Text', 'Hex'];
/** How many characters of a key or a header are shown initially. */
const FIELD_CHARS = 300;

interface RecordViewProps {
  readonly record: Entry;
  /** The stream through which the record was read, or an empty string. */
  readonly stream: string;
}

/** The start of a key or value. Null and empty are badges, which no text in a record can look like. */
export function Preview({
  bytes,
  isNull,
}: {
  bytes: Uint8Array | undefined;
  isNull?: boolean | undefined;
}): JSX.Element {
  if (isNull === true) return <span class="badge state fair">null</span>;
  return bytes?.length === 0 ? (
    <span class="badge quiet">empty</span>
  ) : (
    <span>{preview(bytes).replaceAll('\n', '↵')}</span>
  );
}

/** A key or a header. One that a preview would cut gets an excerpt of its own. */
function Whole({
  label,
  bytes,
  isNull,
}: {
  label: string;
  bytes: Uint8Array | undefined;
  isNull?: boolean | undefined;
}): JSX.Element {
  if (bytes === undefined || bytes.length === 0) return <Preview bytes={bytes} isNull={isNull} />;
  const text = preview(bytes);
  if (!text.endsWith('…')) return <span>{text}</span>;
  return (
    <Excerpt label={label} bytes={bytes} view={bestView(bytes) === 'Hex' ? 'Hex' : 'Text'} charsMax={FIELD_CHARS} />
  );
}

export function RecordView({ record, stream }: RecordViewProps): JSX.Element {
  const { offset, partition, topic, timestamp, appendTime, key, value, headers } = record;
  const [view, setView] = useState<View>(() => bestView(value));
  const link = linkTo(['topics', topic, 'records'], { partition: String(partition), from: String(offset), stream });
  return (
    <section class="card record" aria-label={`Record ${offset}`}>
      <header class="heading">
        <h2>Record {offset}</h2>
        <fieldset class="views">
          <legend class="hidden">Show the value as</legend>
          {VIEWS.map((one) => (
            <button key={one} type="button" aria-pressed={one === view} onClick={() => setView(one)}>
              {one}
            </button>
          ))}
        </fieldset>
      </header>
      <Facts
        rows={[
          ['Partition', partition],
          ['Appended', zonedTime(appendTime ?? timestamp)],
          ['Key', <Whole key="key" label="Key" bytes={key} />],
          ['Value', value.length > 0 ? size(value.length) : <Preview bytes={value} isNull={record.isNull} />],
          ...headers.map(
            (header) =>
              [
                header.key,
                <Whole key="header" label={`Header ${header.key}`} isNull={header.isNull} bytes={header.value} />,
              ] as const,
          ),
        ]}
      />
      <Excerpt label="Value" bytes={value} view={view} />
      <p class="buttons">
        <button
          type="button"
          onClick={() => save(`${topic}-${partition}-${offset}`, [value as Uint8Array<ArrayBuffer>])}
        >
          Save value
        </button>
        <Copy label="Copy" text={() => shownAs(view === 'Hex' ? 'Hex' : 'Text', value)} />
        <Copy label="Copy link" text={() => new URL(link, location.href).href} />
      </p>
    </section>
  );
}

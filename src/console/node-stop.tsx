/** Whether a node can be stopped, by the check of `logdrive cluster can-stop`, and the drain that precedes a stop. */
import type { JSX } from 'preact';
import { describeStopCheck } from '../base/replica-text.ts';
import type { Client, ClusterInfo } from '../client/browser.ts';
import { Action } from './action.tsx';
import { closeDialog, openDialog } from './dialog.tsx';
import { counted } from './format.ts';
import { changed, type Outcome } from './outcome.tsx';
import { usePolled } from './query.ts';
import { maySeeAll } from './rights.ts';
import { outage, type Session } from './session.ts';

const AGAIN_MS = 5_000;
const RISKS_MAX = 5;

export function StopActions({
  client,
  caller,
  node,
}: Session & { node: ClusterInfo['nodes'][number] }): JSX.Element | null {
  const { id, state, partitionsLed } = node;
  if (!maySeeAll(caller) || (state !== 'member' && state !== 'drained')) return null;
  const verdict = <Verdict client={client} node={id} />;
  const check = (): void =>
    openDialog(
      `Can ${id} stop?`,
      <div class="column">
        {verdict}
        <p>
          <button type="button" onClick={closeDialog}>
            Close
          </button>
        </p>
      </div>,
    );
  const drain = async (isDrained: boolean): Promise<Outcome> => {
    await client.admin.drainNode(id, isDrained);
    return changed(`Node ${id} ${isDrained ? 'is giving up its leaderships' : 'may lead partitions again'}.`);
  };
  const question = (
    <div class="column">
      <p>
        Node {id} hands its leaderships to the other replicas. It keeps its own replicas, so a drain does not make a
        stop safe.
      </p>
      {verdict}
    </div>
  );
  return (
    <div class="column">
      {state === 'drained' && partitionsLed > 0 && (
        <p>It still leads {counted(partitionsLed, 'partition')} that no other replica has taken.</p>
      )}
      {state === 'drained' && verdict}
      <div class="buttons">
        {state === 'member' && node.isUp && (
          <button type="button" onClick={check}>
            Can it stop?
          </button>
        )}
        {caller.admin === true && state === 'member' && (
          <Action label="Drain" question={question} run={() => drain(true)} />
        )}
        {caller.admin === true && state === 'drained' && (
          <Action label="Undrain" question={`This lets ${node.id} lead partitions again.`} run={() => drain(false)} />
        )}
      </div>
    </div>
  );
}

/** An earlier verdict is never shown in place of a check that has failed. */
function Verdict({ client, node }: { client: Client; node: string }): JSX.Element {
  const polled = usePolled(['can stop', node], (signal) => client.admin.canStop([node], { signal }), AGAIN_MS, {
    isDetail: true,
  });
  const problem = outage.value ?? polled.problem;
  if (problem !== undefined) return <p class="fair">Can it stop? Unknown. {problem}</p>;
  if (polled.value === undefined) return <p class="quiet">Checking whether {node} can stop…</p>;
  const { verdict, risks, notes } = describeStopCheck(polled.value, [node], RISKS_MAX);
  const tone = !polled.value.canStop ? 'bad' : notes.length > 0 ? 'fair' : 'good';
  return (
    <div role="status">
      <p class={tone}>Can it stop? {verdict}</p>
      <ul class="problems">
        {[...risks, ...notes].map((line) => (
          <li key={line}>{line}</li>
        ))}
      </ul>
    </div>
  );
}

/**
 * Creates Durable Streams, also forks: a fork begins with the records of another stream up to some point, which are
 * read from there. That stream gets a marker that names the fork, and is kept as long as the fork is.
 */

import { type HeaderTexts, idOfSource, LogError, lastOffsetOf, type NewRecord, SOURCE } from '../../protocol/index.ts';
import { parseBody } from '../http/json-body.ts';
import type { Preconditions } from '../http/preconditions.ts';
import { headerText } from '../http/values.ts';
import { readPage } from './pages.ts';
import { type Position, positionOf } from './position.ts';
import { conflict, Refusal } from './refusal.ts';
import { areSame, type Headers, headersOf, isJson, isSameType, type Settings, settingsOf } from './settings.ts';
import {
  DurableStream,
  endOf,
  marker,
  SEGMENTS,
  SEGMENTS_MAX,
  type Segment,
  type StreamState,
  type StreamWorld,
  startOf,
  tagsOf,
  untilFirst,
  valuesOf,
} from './stream.ts';

export interface Creation {
  /** The headers of the request. */
  readonly headers: Headers;
  readonly body: Uint8Array;
  readonly isClosing: boolean;
  readonly conditions: Preconditions | undefined;
  readonly signal: AbortSignal;
}

export interface Created {
  /** False if the stream already existed with the same settings. */
  readonly isNew: boolean;
  readonly settings: Settings;
  readonly end: Position;
}

interface Fork {
  readonly settings: Settings;
  readonly segments: readonly Segment[];
  /** Records of the source after the last segment: a part of an append. */
  readonly copied: readonly NewRecord[];
  readonly source: string;
  /** Names the fork in its source. @returns false if the source has changed. */
  register(): Promise<boolean>;
}

const PARTITIONS = 8;
const PATH = '/v1/stream/';
/** The protocol reserves these paths for subscriptions, which logdrive does not have. */
const SUBSCRIPTIONS = '__ds/subscriptions/';
const SUBSCRIPTION_TYPES: readonly unknown[] = ['webhook', 'pull-wake'];
const [FROM, AT, WITHIN] = ['stream-forked-from', 'stream-fork-offset', 'stream-fork-sub-offset'] as const;

export async function createStream(stream: DurableStream, creation: Creation): Promise<Created> {
  const { headers, body, isClosing } = creation;
  const wanted = settingsOf(headers);
  const origin = originOf(headers);
  await ensureTopic(stream.world);
  await stream.expectRight('append');
  return await untilFirst(async () => {
    const known = await stream.lookUp();
    creation.conditions?.expect(known === undefined || stream.isOver(known) ? undefined : tagsOf(known));
    if (known !== undefined && !stream.isOver(known)) {
      if (!isAsWanted(known, creation))
        throw conflict('the stream exists with another type, lifetime, state or source');
      return { isNew: false, settings: known.settings, end: endOf(known) };
    }
    if (isSubscription(stream.name, wanted, body)) {
      throw new Refusal(501, new LogError('UNSUPPORTED', 'logdrive has no subscriptions: read the streams instead'));
    }
    if (known !== undefined && (await stream.hasForks(known))) {
      throw conflict('a stream that had this path before is kept for its forks: delete these first');
    }
    const fork = origin[FROM] === undefined ? undefined : await planFork(stream, creation);
    const { broker, topic } = stream.world;
    if (known !== undefined && !(await broker.endExpired(topic, stream.name, known.version))) return undefined;
    if (fork !== undefined && !(await fork.register())) return undefined;
    const settings = fork?.settings ?? wanted;
    const texts = { ...headersOf(settings), ...origin, ...(fork && textsOf(fork)) };
    const values = [...(fork?.copied ?? []), ...valuesOf(settings, body)];
    const salt = await stream.salt();
    const appended = await stream.write(
      [marker('create', texts), ...values, ...(isClosing ? [marker('close')] : [])],
      'new',
    );
    if (appended === undefined) return undefined;
    const [began, offset] = [appended.baseOffset!, lastOffsetOf(appended)!];
    return { isNew: true, settings, end: { segment: fork?.segments.length ?? 0, began, salt, offset } };
  });
}

/** Whether a request asks for a subscription. Other requests create streams under that path, as they always have. */
function isSubscription(name: string, settings: Settings, body: Uint8Array): boolean {
  if (!name.startsWith(SUBSCRIPTIONS) || !isJson(settings) || body.length === 0) return false;
  return SUBSCRIPTION_TYPES.includes((parseBody(body) as { readonly type?: unknown } | null)?.type);
}

/** Whether a request would create the stream as it is. What a fork does not say, it has from its source. */
function isAsWanted({ settings, first, isClosed }: StreamState, { headers, isClosing }: Creation): boolean {
  const origin = originOf(headers);
  const isFork = origin[FROM] !== undefined;
  const { 'content-type': type, 'stream-ttl': ttl, 'stream-expires-at': expiresAt } = headers;
  const standard = isFork ? headersOf(settings) : {};
  const lifetime = ttl === undefined && expiresAt === undefined ? standard : headers;
  const said = { ...lifetime, 'content-type': type ?? standard['content-type'] };
  return (
    areSame(settings, settingsOf(said)) &&
    isClosed === isClosing &&
    origin[FROM] === first[FROM] &&
    (origin[AT] === undefined || origin[AT] === first[AT]) &&
    Number(origin[WITHIN] ?? 0) === Number(first[WITHIN] ?? 0)
  );
}

/** The headers that make the new stream a fork. */
function originOf(headers: Headers): HeaderTexts {
  const given = [FROM, AT, WITHIN].filter((name) => headers[name] !== undefined);
  if (given.length > 0 && !given.includes(FROM)) throw new LogError('INVALID', 'Stream-Forked-From is missing');
  const texts = Object.fromEntries(given.map((name) => [name, headerText(String(headers[name]))]));
  if (/^(0|[1-9]\d{0,15})$/.test(texts[WITHIN] ?? '0')) return texts;
  throw new LogError('INVALID', 'Stream-Fork-Sub-Offset must be a whole number, without leading zeros');
}

async function planFork({ world, name }: DurableStream, { headers, signal }: Creation): Promise<Fork> {
  const { [FROM]: from = '', [AT]: at, [WITHIN]: within = '0' } = originOf(headers);
  const source = new DurableStream(world, nameIn(from));
  await source.expectRight('read');
  const { state, position } = await positionIn(source, at);
  const type = headers['content-type'];
  if (type !== undefined && !isSameType(state.settings.contentType, String(type))) {
    throw conflict(`the source has the type ${state.settings.contentType}`);
  }
  const own = settingsOf({ ...headers, 'content-type': state.settings.contentType });
  const isMortal = own.ttlSeconds !== undefined || own.expiresAt !== undefined;
  const last = state.segments[position.segment]!;
  const segments = [
    ...state.segments.slice(0, position.segment),
    { ...last, end: Math.min(last.end, position.offset) },
  ];
  if (segments.length >= SEGMENTS_MAX)
    throw new LogError('INVALID', `a fork has at most ${SEGMENTS_MAX - 1} streams before it`);
  return {
    settings: isMortal ? own : state.settings,
    segments,
    copied: Number(within) === 0 ? [] : await partAfter(source, state, position, Number(within), signal),
    source: idOfSource(source.name, state),
    register: () => source.addFork(state, name),
  };
}

/** @param at A token of the source; undefined: its end. */
async function positionIn(
  source: DurableStream,
  at: string | undefined,
): Promise<{ readonly state: StreamState; readonly position: Position }> {
  try {
    const state = await source.find();
    return { state, position: at === undefined ? endOf(state) : startOf(state, positionOf(at)) };
  } catch (error) {
    if (LogError.is(error) && error.code === 'TRIMMED') throw conflict(`this cannot be forked: ${error.message}`);
    throw error;
  }
}

/** The first `count` messages of the next append, or its first `count` bytes. */
async function partAfter(
  source: DurableStream,
  state: StreamState,
  position: Position,
  count: number,
  signal: AbortSignal,
): Promise<readonly NewRecord[]> {
  // Which counts are valid must not depend on the load of the node.
  source.world.memory.mayShorten = false;
  const { values } = await readPage(source, state, position, { waitMs: 0, signal });
  const [first] = values;
  const most = isJson(state.settings) ? values.length : (first?.length ?? 0);
  if (count > most) throw new LogError('INVALID', `Stream-Fork-Sub-Offset is at most ${most} there`);
  return (isJson(state.settings) ? values.slice(0, count) : [first!.subarray(0, count)]).map((value) => ({ value }));
}

function textsOf({ source, segments }: Fork): HeaderTexts {
  return { [SOURCE]: source, [SEGMENTS]: JSON.stringify(segments) };
}

/** @param path The path in the URL of a stream. */
function nameIn(path: string): string {
  try {
    if (path.startsWith(PATH)) return decodeURIComponent(path.slice(PATH.length));
  } catch {
    // It has a % that encodes nothing.
  }
  throw new LogError('INVALID', `Stream-Forked-From must be a path such as ${PATH}name`);
}

async function ensureTopic({ broker, topic: name }: StreamWorld): Promise<void> {
  try {
    await broker.findTopic(name);
  } catch (error) {
    if (!LogError.is(error) || error.code !== 'TOPIC_NOT_FOUND') throw error;
    try {
      await broker.run('createTopic', { name, partitions: PARTITIONS, streams: true });
    } catch (refused) {
      // Another client was faster.
      if (!LogError.is(refused) || refused.code !== 'TOPIC_EXISTS') throw refused;
    }
  }
}

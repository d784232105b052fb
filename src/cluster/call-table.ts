/**
 * Tables of calls between nodes. A row lists the fields of a request and of its answer by the names of their types:
 * `type?` may be absent, `type[]` is a list. Both the TypeScript types and the checks are derived from the rows.
 *
 * Peers are trusted: the handshake checks their cluster, node and disk, and their frames have a checksum. They may run
 * another version, so the types of the fields are checked here, and unknown fields are ignored. The handler checks
 * their meaning. A new field must be optional, because nodes of the previous release do not send it.
 */
import { MalformedBytes } from '../base/byte-fields.ts';
import { LogError } from '../protocol/index.ts';
import { type Decoded, decodeHead, encodeCall } from './call-codec.ts';
import { CALL_CHECKS, type CallTypes, type FieldCheck, listOf, optional, withFields } from './call-fields.ts';

/** The name of a call on the wire. src/server/peers/link.ts assigns each one its number. */
export type PeerMethod = string;

interface CallRow {
  /** The method, which defaults to the name of the row. Several rows with one method are its forms. */
  readonly method?: PeerMethod;
  /**
   * The field that selects this form when it is present and not false. The first matching row wins, and the row
   * without a `form` takes all other requests of its method.
   */
  readonly form?: string;
  readonly fields: Readonly<Record<string, string>>;
  readonly answer: Readonly<Record<string, string>>;
  /** Sending the call twice has the same effect as sending it once. */
  readonly isRepeatable: boolean;
  /** A node that drains does not wait for the answer, because the sender retries on another node. */
  readonly isAbandonedOnDrain?: boolean;
}

type Checks = Readonly<Record<string, FieldCheck>>;

export interface Call<Request extends object = object, Answer extends object = object> {
  readonly method: PeerMethod;
  readonly form: string | undefined;
  readonly isRepeatable: boolean;
  readonly isAbandonedOnDrain: boolean;
  readonly requestChecks: Checks;
  readonly answerChecks: Checks;
  /** This field only carries the types, and is never set. */
  readonly types?: { readonly request: Request; readonly answer: Answer };
}

export type AnyCalls = Readonly<Record<string, Call>>;
export type RequestType<Of extends Call> = NonNullable<Of['types']>['request'];
export type AnswerType<Of extends Call> = NonNullable<Of['types']>['answer'];

type ValueOf<Type, Types> = Type extends `${infer Item}[]`
  ? readonly ValueOf<Item, Types>[]
  : Type extends keyof Types
    ? Types[Type]
    : never;
type FieldsOf<Fields, Types> = {
  readonly [Name in keyof Fields as Fields[Name] extends `${string}?` ? never : Name]: ValueOf<Fields[Name], Types>;
} & {
  readonly [Name in keyof Fields as Fields[Name] extends `${string}?` ? Name : never]?:
    | (Fields[Name] extends `${infer Type}?` ? ValueOf<Type, Types> : never)
    | undefined;
};

/** The calls of `Rows`, which may name the types of `Types` as well as those of CallTypes. */
export type CallTable<Rows extends Readonly<Record<string, CallRow>>, Types = unknown> = {
  readonly [Name in keyof Rows]: Call<
    FieldsOf<Rows[Name]['fields'], CallTypes & Types>,
    FieldsOf<Rows[Name]['answer'], CallTypes & Types>
  >;
};

/** @param typeChecks One check for each type that the table adds to CallTypes. */
export function defineCalls<Rows extends Readonly<Record<string, CallRow>>, Types = unknown>(
  rows: Rows,
  typeChecks: NoInfer<{ readonly [Type in keyof Types]: FieldCheck }>,
): CallTable<Rows, Types> {
  const known: Checks = { ...CALL_CHECKS, ...typeChecks };
  const checkOf = (type: string): FieldCheck => {
    if (type.endsWith('?')) return optional(checkOf(type.slice(0, -1)));
    if (type.endsWith('[]')) return listOf(checkOf(type.slice(0, -2)));
    const check = known[type];
    if (check === undefined) throw new TypeError(`a call between nodes names the unknown type "${type}"`);
    return check;
  };
  const checksOf = (fields: CallRow['fields']): Checks =>
    Object.fromEntries(Object.entries(fields).map(([field, type]) => [field, checkOf(type)]));
  const calls = Object.entries(rows).map(([name, row]): [string, Call] => {
    const { method = name, form, isRepeatable, isAbandonedOnDrain = false } = row;
    const checks = { requestChecks: checksOf(row.fields), answerChecks: checksOf(row.answer) };
    return [name, { method, form, isRepeatable, isAbandonedOnDrain, ...checks }];
  });
  return Object.fromEntries(calls) as CallTable<Rows, Types>;
}

export interface CallSender {
  /**
   * Asks a peer and waits for its answer. Bodies are frozen. Rejects with LogError: CONNECTION 'none' when it was never
   * sent, CONNECTION 'unknown' when the link broke after, TIMEOUT 'unknown', or the error the peer's handler threw,
   * code, outcome and details intact.
   */
  call(to: string, method: PeerMethod, body: readonly Uint8Array[], options: SendOptions): Promise<Uint8Array>;
}

export interface SendOptions {
  readonly timeoutMs: number;
  /** Sends the call like the entries of this group, so that a small call does not overtake a large one. */
  readonly groupId?: number | undefined;
  /** Calls with this option arrive in order, because they all use the bulk connection. */
  readonly isOrdered?: boolean | undefined;
}

export interface CallOptions extends SendOptions {
  /** Raw bytes that follow the head of the request. */
  readonly bytes?: readonly Uint8Array[];
}

/** Sends a call to one node, and returns its answer. Rejects as CallSender.call() does. */
export async function sendCall<Of extends Call>(
  peers: CallSender,
  to: string,
  call: Of,
  request: RequestType<Of>,
  { timeoutMs, groupId, isOrdered, bytes }: CallOptions,
): Promise<Decoded<AnswerType<Of>>> {
  const options = { timeoutMs, groupId, isOrdered };
  return readAnswer(await peers.call(to, call.method, encodeCall(request, bytes), options), call);
}

/** @throws LogError INTERNAL with the outcome 'unknown': the peer may have carried out the request. */
export function readAnswer<Of extends Call>(body: Uint8Array, call: Of): Decoded<AnswerType<Of>> {
  try {
    const { head, bytes } = decodeHead(body);
    return { head: withFields(head, call.answerChecks), bytes };
  } catch (error) {
    if (!(error instanceof MalformedBytes)) throw error;
    const what = `A node gave an answer that this one cannot read (${error.message}): their versions may differ.`;
    throw new LogError('INTERNAL', what, { cause: error });
  }
}

/** Answers calls between nodes: selects the form of a request, checks its fields and calls its handler. */
import { LogError } from '../protocol/index.ts';
import { decodeHead, encodeCall } from './call-codec.ts';
import { withFields } from './call-fields.ts';
import type { AnswerType, AnyCalls, Call, PeerMethod, RequestType } from './call-table.ts';

/** An answer whose head is followed by raw bytes. */
export class WithBytes<Head> {
  readonly head: Head;
  readonly bytes: readonly Uint8Array[];

  constructor(head: Head, bytes: readonly Uint8Array[]) {
    this.head = head;
    this.bytes = bytes;
  }
}

type Answered<Of extends Call> = AnswerType<Of> | WithBytes<AnswerType<Of>>;
export type CallResult<Of extends Call> = Answered<Of> | Promise<Answered<Of>>;

/** One handler for each row of a table. `bytes` follow the head of the request; `from` is the id of the sender. */
export type CallHandlers<Calls extends AnyCalls> = {
  readonly [Name in keyof Calls]: (
    request: RequestType<Calls[Name]>,
    bytes: Uint8Array,
    from: string,
  ) => CallResult<Calls[Name]>;
};

export interface ServedMethod {
  answer(from: string, body: Uint8Array): Promise<readonly Uint8Array[]>;
  /** See CallRow. */
  readonly isAbandonedOnDrain?: boolean;
}

/** The calls that a part of the node answers, by method. Servers with different methods are merged by spreading. */
export type CallServer = Readonly<Record<PeerMethod, ServedMethod>>;

export function serveCalls<Calls extends AnyCalls>(calls: Calls, handlers: CallHandlers<Calls>): CallServer {
  const rows = Object.entries(calls).map(([name, call]): Form => ({ call, handle: handlers[name]! }));
  const methods = new Set(rows.map(({ call }) => call.method));
  const served = [...methods].map((method) => [method, serveForms(rows.filter(({ call }) => call.method === method))]);
  return Object.fromEntries(served);
}

interface Form {
  readonly call: Call;
  handle(request: object, bytes: Uint8Array, from: string): object | Promise<object>;
}

function serveForms(forms: readonly Form[]): ServedMethod {
  const fallback = forms.find(({ call }) => call.form === undefined);
  return {
    isAbandonedOnDrain: forms.every(({ call }) => call.isAbandonedOnDrain),
    async answer(from, body) {
      const { head, bytes } = decodeHead(body);
      const form =
        forms.find(({ call }) => call.form !== undefined && (head[call.form] ?? false) !== false) ?? fallback;
      if (form === undefined) {
        throw new LogError('UNSUPPORTED', 'A node sent a request that this one does not know: their versions differ.');
      }
      const answer = await form.handle(withFields(head, form.call.requestChecks), bytes, from);
      return answer instanceof WithBytes ? encodeCall(answer.head, answer.bytes) : encodeCall(answer);
    },
  };
}

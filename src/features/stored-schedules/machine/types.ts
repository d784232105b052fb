/** The rows and commands of the table of stored schedules. They are stored as JSON. */
import type { ScheduleTemplate } from '../../../protocol/index.ts';
import type { ScheduleState } from '../../../protocol/schedule/index.ts';

/** The identity of a caller. It has no credential, so it outlives tokens. Each run looks up its permissions. */
export type Author =
  | { readonly kind: 'owner' | 'user'; readonly name: string }
  | { readonly kind: 'anonymous'; readonly name: string; readonly isForwarded: boolean }
  | {
      readonly kind: 'issuer';
      /** `ISSUER:SUBJECT`. */
      readonly name: string;
      readonly issuedAtMs: number;
      /** The values of the token's claims that have met conditions of the issuer's grants, by path. */
      readonly claims: Readonly<Record<string, readonly string[]>>;
    };

/** What no run changes. The times are part of the state. */
export interface Definition {
  readonly topic: string;
  /** The Raft group of the topic's first partition. It tells the topic from a later one with the same name. */
  readonly groupId: number;
  readonly record: ScheduleTemplate;
  readonly maxRuns?: number | undefined;
  readonly author: Author;
  /**
   * The callers without `admin` that have imported the schedule, the latest last. Each may have named any author, so
   * runs need the permissions of all.
   */
  readonly importers?: readonly Author[] | undefined;
}

export interface Progress {
  /** It has a `target` exactly while the record of a run may be in flight. */
  readonly state: ScheduleState;
  /** The result of nextDueMs(), so that a new leader evaluates no cron expression. */
  readonly nextMs: number;
  readonly pausedBy?: 'user' | 'restore' | undefined;
  /** The runs up to this time are skipped as soon as no record is in flight. */
  readonly skipUntilMs?: number | undefined;
  /** The author's tokens were revoked. The catalog forgets that once they have expired. */
  readonly isRevoked?: true | undefined;
  /** When `maxRuns` was reached. */
  readonly finishedMs?: number | undefined;
}

export interface Row {
  readonly name: string;
  readonly definition: Definition;
  readonly progress: Progress;
}

export type ScheduleCommand =
  | ({ readonly kind: 'put' } & Row)
  | ({ readonly kind: 'update' } & Omit<Row, 'definition'>)
  | { readonly kind: 'delete'; readonly name: string };

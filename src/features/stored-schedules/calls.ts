/** The calls to the leader of the table of stored schedules. The asking node has checked their fields. */
import { type CallTable, defineCalls, isObject } from '../../cluster/index.ts';
import type { ExportedSchedule, Rights, ScheduleImport, StoredSchedule } from '../../protocol/index.ts';
import type { Times } from '../../protocol/schedule/index.ts';
import type { Author, Definition } from './machine/index.ts';

interface Types {
  readonly rights: Rights;
  readonly times: Times;
  readonly author: Author;
  readonly definition: Definition;
  readonly schedule: StoredSchedule;
  readonly exported: ExportedSchedule;
  readonly imported: Pick<ExportedSchedule, 'name' | 'data'>;
  readonly skipped: ScheduleImport['skipped'][number];
}

const ROWS = {
  'store-schedule': {
    method: 'schedules',
    form: 'definition',
    fields: { name: 'text', rights: 'rights', definition: 'definition', times: 'times' },
    answer: { schedule: 'schedule?', isDenied: 'flag?' },
    isRepeatable: true,
  },
  /** An empty answer means that the caller knows no schedule of this name. */
  'change-schedule': {
    method: 'schedules',
    form: 'action',
    fields: { name: 'text', rights: 'rights', action: 'text' },
    answer: { schedule: 'schedule?', isDenied: 'flag?' },
    isRepeatable: false,
  },
  'list-schedules': {
    method: 'schedules',
    form: 'max',
    fields: { rights: 'rights', max: 'count', after: 'text?', prefix: 'text?', topic: 'text?' },
    answer: { schedules: 'schedule[]', next: 'text?' },
    isRepeatable: true,
  },
  'export-schedules': {
    method: 'schedules',
    form: 'isExport',
    fields: { isExport: 'flag', rights: 'rights', after: 'text?' },
    answer: { schedules: 'exported[]', next: 'text?' },
    isRepeatable: true,
  },
  'import-schedules': {
    method: 'schedules',
    form: 'imported',
    fields: { groupId: 'count', imported: 'imported[]', removed: 'text[]', hold: 'flag', importer: 'author?' },
    answer: { skipped: 'skipped[]', held: 'count' },
    isRepeatable: true,
  },
  'describe-schedule': {
    method: 'schedules',
    fields: { name: 'text', rights: 'rights' },
    answer: { schedule: 'schedule?' },
    isRepeatable: true,
  },
} as const;

export type ScheduleCalls = CallTable<typeof ROWS, Types>;
export const SCHEDULE_CALLS: ScheduleCalls = defineCalls<typeof ROWS, Types>(ROWS, {
  rights: isObject,
  times: isObject,
  author: isObject,
  definition: isObject,
  schedule: isObject,
  exported: isObject,
  imported: isObject,
  skipped: isObject,
});

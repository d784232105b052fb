import { Accounts } from './accounts.ts';
import type { Application, ApplicationContext } from './application.ts';
import { Archiving } from './archiving.ts';
import { Billing } from './billing.ts';
import { Campaigns } from './campaigns.ts';
import { Chats } from './chats.ts';
import { Digests } from './digests.ts';
import { Feeds } from './feeds.ts';
import { Leaders } from './leaders.ts';
import { Mails } from './mails.ts';
import { namedJobs } from './named-jobs.ts';
import { Profiles } from './profiles.ts';
import { Refunds } from './refunds.ts';
import { Reminders } from './reminders.ts';
import { Reports } from './reports.ts';
import { Sales } from './sales.ts';
import { Scans } from './scans.ts';
import { Shop } from './shop.ts';
import { Transfers } from './transfers.ts';
import { Warehouse } from './warehouse.ts';

/** All applications, by their kind for `--with` and `--without`. */
export const APPLICATIONS: Readonly<Record<string, (context: ApplicationContext) => Application>> = {
  groups: (context) => new Billing(context),
  queues: (context) => new Mails(context),
  steps: (context) => new Shop(context),
  delayed: (context) => new Reminders(context),
  schedules: (context) => new Reports(context),
  streams: (context) => new Chats(context),
  compaction: (context) => new Accounts(context),
  'named-jobs': namedJobs,
  settled: (context) => new Sales(context),
  'job-history': (context) => new Refunds(context),
  cursors: (context) => new Feeds(context),
  'job-options': (context) => new Campaigns(context),
  'stored-schedules': (context) => new Digests(context),
  'changed-compaction': (context) => new Profiles(context),
  transfers: (context) => new Transfers(context),
  'extreme-sizes': (context) => new Scans(context),
  archive: (context) => new Archiving(context),
  rebuilds: (context) => new Warehouse(context),
  locks: (context) => new Leaders(context),
};

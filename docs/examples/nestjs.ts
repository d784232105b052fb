/**
 * A NestJS service that copies the events of several topics to PostgreSQL. Its processes divide the topics' partitions.
 *
 * NestJS destroys a module before those that it imports. On SIGTERM, the running batches therefore finish first, then the
 * pool closes, and finally the client.
 */
import { Inject, Injectable, Logger, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { type Client, connect, type GroupSubscription, json, type RunningBatch } from 'logdrive/client';
import { Pool } from 'pg';

const TOPICS = ['orders', 'payments', 'shipments'];

@Injectable()
class Database extends Pool {
  constructor() {
    // Without time limits, a handler would wait forever for a silent server.
    super({ connectionTimeoutMillis: 10_000, query_timeout: 20_000 });
  }

  async onModuleInit() {
    this.on('error', (error) => Logger.warn(`An idle database connection broke: ${error.message}`));
    await this.query(`
      SELECT pg_advisory_xact_lock(hashtext('audit'));   -- processes that start together take turns
      CREATE TABLE IF NOT EXISTS audit (
        topic text, partition integer, "offset" bigint, time bigint, event json,
        PRIMARY KEY (topic, partition, "offset", time))`);
  }

  onModuleDestroy() {
    return this.end();
  }
}

@Module({ providers: [Database], exports: [Database] })
class DatabaseModule {}

@Module({
  providers: [{ provide: 'LOGDRIVE', useFactory: () => connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437') }],
  exports: ['LOGDRIVE'],
})
class LogdriveModule {
  constructor(@Inject('LOGDRIVE') private readonly client: Client) {}

  onApplicationShutdown() {
    return this.client.drain({ timeoutMs: 1_000 });
  }
}

@Injectable()
class AuditService {
  private readonly subscriptions: GroupSubscription<unknown, string>[] = [];

  constructor(
    @Inject('LOGDRIVE') private readonly client: Client,
    @Inject(Database) private readonly database: Database,
  ) {}

  onApplicationBootstrap() {
    for (const topic of TOPICS) {
      const subscription = this.client.topic(topic, json()).subscribe({ group: 'audit' });
      this.subscriptions.push(subscription);
      // Not awaited, because run() resolves only when the subscription ends.
      subscription.run((batch) => this.store(batch), { concurrency: 2 }).catch((error) => this.fail(topic, error));
    }
  }

  onModuleDestroy() {
    Logger.log('Waiting for the running batches');
    return Promise.all(this.subscriptions.map((subscription) => subscription.drain({ timeoutMs: 7_000 })));
  }

  /** A batch comes again after a crash, and the primary key makes that harmless. A restore reuses offsets. */
  private async store({ topic, partition, records }: RunningBatch<unknown, string>) {
    await this.database.query(
      'INSERT INTO audit SELECT $1, $2, * FROM unnest($3::bigint[], $4::bigint[], $5::json[]) ON CONFLICT DO NOTHING',
      [
        topic,
        partition,
        records.map(({ offset }) => offset),
        records.map(({ timestamp }) => timestamp),
        records.map(({ value }) => JSON.stringify(value)),
      ],
    );
  }

  /** A failed subscription does not restart, so the service shuts down instead of running without that topic. */
  private fail(topic: string, error: unknown) {
    Logger.error(`The subscription to ${topic} failed: ${error}`);
    process.kill(process.pid, 'SIGTERM');
  }
}

@Module({ imports: [DatabaseModule, LogdriveModule], providers: [AuditService] })
class AppModule {}

NestFactory.createApplicationContext(AppModule).then((app) => app.enableShutdownHooks());

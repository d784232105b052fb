/**
 * The Helm chart, as far as that goes without a cluster. api-server.test.ts installs it, and
 * test/processes/kubernetes.long.test.ts runs its pods. `UPDATE_DOCS=1` rewrites the settings in values.schema.json.
 */
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { VERSION } from '../../src/base/version.ts';
import { loadConfig } from '../../src/config/config.ts';
import { CONFIG_KEYS } from '../../src/config/keys.ts';
import { expectAccepted } from '../support/tools.ts';
import { CHART, INSECURE, Kube, type KubeObject, objectsIn } from './support/kube.ts';
import { blocksOf, valuesOfManual } from './support/manual.ts';

/** Keys that follow from other values, or would make the pods contradict their manifest. */
const SET_BY_CHART =
  /^(nodeId(Renew)?|zone|machine|dataDir|storage|(kafka\.(shared)?|peer)?(listen|advertise)|peers|(tls|auth)\..*)$/i;

test('the chart has the version of the package', () => {
  expect(parse(readFileSync(`${CHART}/Chart.yaml`, 'utf8'))).toMatchObject({ version: VERSION, appVersion: VERSION });
});

test('the schema lists the settings of a node', () => {
  const path = `${CHART}/values.schema.json`;
  const schema = JSON.parse(readFileSync(path, 'utf8'));
  const { propertyNames } = schema.properties.settings;
  const due = CONFIG_KEYS.filter(({ key }) => !SET_BY_CHART.test(key) && key !== 'archive.url').map(({ env }) => env);
  if (process.env.UPDATE_DOCS === '1') {
    propertyNames.enum = due;
    writeFileSync(path, `${JSON.stringify(schema, undefined, 2)}\n`);
  }
  expect(propertyNames.enum, `UPDATE_DOCS=1 updates ${path}`).toEqual(due);
});

describe('Helm', { tags: 'slow' }, () => {
  test('3 and 4 find no fault, and render the same objects', async (context) => {
    const kube = await Kube.offline(context);
    const values = JSON.stringify({ ...valuesOfManual(), tls: { enabled: true, certManager: true } });
    const rendered: KubeObject[][] = [];
    for (const program of ['helm', 'helm3'] as const) {
      await kube.ok(program, ['lint', '--strict', CHART, ...INSECURE]);
      await kube.ok(program, ['lint', '--strict', CHART, '--values', '-'], values);
      rendered.push(objectsIn(await kube.ok(program, ['template', 'logdrive', CHART, '--values', '-'], values)));
    }
    expect(rendered[0]).toEqual(rendered[1]);
  });

  const TLS = 'tls.enabled=true';
  const BACKUP = 'backup.enabled=true,backup.repository=s3://b/p/,backup.credentialsSecret=keys';
  test.for([
    ['replicas=3', 'set tls.enabled=true to require tokens'],
    ['settings.LOGDRIVE_INSECURE=false', 'set settings.LOGDRIVE_INSECURE=true'],
    ['replicas=2', 'replicas'],
    ['replicaCount=3', 'replicaCount'],
    ['tls.enable=true', 'enable'],
    ['enabled=false', 'condition: logdrive.enabled'],
    ['fullnameOverride=a.b', 'part of host names'],
    ['updateStrategy=Recreate', 'updateStrategy'],
    ['podLabels.app=shop', 'remove podLabels.app'],
    ['extraVolumes[0].name=data', 'its own volume'],
    ['tls=true', 'tls'],
    ['storage.size=100', 'size'],
    ['image.repository=logdrive:1', 'repository'],
    ['resources.limit.memory=1Gi', 'limit'],
    ['settings.LOGDRIVE_LOG_LEVEL=debug', 'LOGDRIVE_LOG_LEVEL'],
    ['settings.LOGDRIVE_DATA_DIR=/tmp', 'LOGDRIVE_DATA_DIR'],
    ['tls.certManager=true', 'set tls.enabled=true'],
    ['auth.firstTokenSecret=admin', 'set tls.enabled=true'],
    ['ingress.enabled=true,ingress.host=log.example.com', 'would let everyone read and write'],
    [`${TLS},ingress.enabled=true,ingress.host=a.example,settings.LOGDRIVE_INSECURE=true`, 'would let everyone'],
    [`${TLS},ingress.enabled=true`, 'needs ingress.host'],
    [`${TLS},ingress.enabled=true,ingress.host=https://log.example.com`, 'host'],
    [`${TLS},monitoring.enabled=true`, 'set monitoring.tokenSecret'],
    ['kafka.externalDomain=log.example.com', 'set kafka.enabled=true'],
    ['kafka.enabled=true,kafka.externalDomain=log.example.com', 'would let everyone'],
    ['kafka.enabled=true,kafka.serviceAnnotations.a=b', 'set kafka.externalDomain'],
    ['kafka.shared.externalHost=kafka.example.com', 'set kafka.shared.enabled=true'],
    ['kafka.shared.enabled=true,kafka.shared.externalHost=kafka.example.com', 'would let everyone'],
    ['archive.url=s3://b/p/', 'set archive.credentialsSecret'],
    ['archive.url=/shared,archive.credentialsSecret=keys', 'the nodes have no bucket'],
    ['archive.url=gs://b/p/', 'url'],
    ['backup.enabled=true', 'need backup.repository'],
    ['backup.enabled=true,backup.repository=s3://b/p/', 'set backup.credentialsSecret'],
    ['backup.repository=s3://b/p/', 'no backup would run'],
    [`${BACKUP},backup.repository=/backups/`, 'repository'],
    [`${BACKUP},backup.keep=14`, 'keep'],
    [`${BACKUP},${TLS}`, 'backups need a token'],
  ])('refuses %s', async ([values, reason], context) => {
    const kube = await Kube.offline(context);
    const { code, all } = await kube.run('helm', ['template', 'logdrive', CHART, '--set', values!]);
    expect([code, all]).toEqual([1, expect.stringContaining(reason!)]);
  });

  test.for([
    ['', 'jobs.shop.svc', 0],
    ['log.example.com', 'log.example.com', 3],
  ] as const)(
    'with the Kafka domain "%s", each pod advertises a certified name',
    async ([externalDomain, domain, services], context) => {
      const kube = await Kube.offline(context);
      const values = JSON.stringify({
        tls: { enabled: true, certManager: true },
        kafka: { enabled: true, externalDomain },
      });
      const manifests = await kube.ok('helm', ['template', 'jobs', CHART, '-n', 'shop', '--values', '-'], values);
      const expanded = manifests.replaceAll('$(LOGDRIVE_NODE_ID)', 'jobs-1').replaceAll('$(POD_NAMESPACE)', 'shop');
      const env = Object.fromEntries(
        Array.from(expanded.matchAll(/name: (LOGDRIVE_(?:KAFKA|TLS)\w+), value: '?([^' ]+)/g), (match) =>
          match.slice(1),
        ),
      );
      expect(loadConfig({ env }).config.kafka).toMatchObject({
        listen: '0.0.0.0:9092',
        advertise: `jobs-1.${domain}:9092`,
      });
      expect(manifests).toContain(`- '*.${domain}'`);
      expect(objectsIn(manifests).filter(({ metadata }) => metadata.name.endsWith('-kafka'))).toMatchObject(
        Array.from({ length: services }, (_, at) => ({
          metadata: { annotations: { 'external-dns.alpha.kubernetes.io/hostname': `jobs-${at}.${domain}` } },
          spec: { type: 'LoadBalancer', selector: { 'statefulset.kubernetes.io/pod-name': `jobs-${at}` } },
        })),
      );
    },
  );

  test.for([
    ['', 'jobs-kafka.shop.svc', 'ClusterIP'],
    ['kafka.example.com', 'kafka.example.com', 'LoadBalancer'],
  ])(
    'with the shared Kafka host "%s", one Service has a certified name',
    async ([externalHost, host, type], context) => {
      const kube = await Kube.offline(context);
      const kafka = { shared: { enabled: true, externalHost } };
      const values = JSON.stringify({ tls: { enabled: true, certManager: true }, kafka });
      const manifests = await kube.ok('helm', ['template', 'jobs', CHART, '-n', 'shop', '--values', '-'], values);
      const variables = manifests.matchAll(/name: (LOGDRIVE_(?:KAFKA|TLS)\w+), value: '?([^' ]+)/g);
      const { config } = loadConfig({ env: Object.fromEntries(Array.from(variables, (match) => match.slice(1))) });
      expect(config.kafka).toMatchObject({ sharedListen: '0.0.0.0:19092', sharedAdvertise: `${host}:19092` });
      expect(manifests).toContain(`    - ${host}\n`);
      expect(objectsIn(manifests).filter(({ metadata }) => metadata.name.endsWith('-kafka'))).toMatchObject([
        { metadata: { name: 'jobs-kafka' }, spec: { type, selector: { app: 'jobs' }, ports: [{ port: 19092 }] } },
      ]);
    },
  );

  test('gives two releases in one namespace nothing in common', async (context) => {
    const kube = await Kube.offline(context);
    const values = JSON.stringify({ ...valuesOfManual(), tls: { enabled: true, certManager: true } });
    const manifests = await kube.ok('helm', ['template', 'jobs', CHART, '-n', 'shop', '--values', '-'], values);
    const objects = objectsIn(manifests).filter(({ kind }) => kind !== 'PrometheusRule' && kind !== 'ConfigMap');
    // The rest is given by the values, or is a name within a pod or Prometheus.
    expect([...new Set(JSON.stringify(objects).match(/[\w/-]*(logdrive|default\b)[\w/-]*/g))].sort()).toEqual([
      '//backups/logdrive/',
      'logdrive',
      'logdrive-admin',
      'logdrive-backup/shop/jobs',
      'logdrive-monitor',
      'logdrive/shop/jobs',
    ]);
    expect(
      JSON.stringify(objects)
        .match(/"\w+":"logdrive"/g)!
        .sort(),
    ).toEqual(['"image":"logdrive"', '"image":"logdrive"', '"name":"logdrive"']);
  });

  test('renders the values of 0.6.0 as that release did, except for the strategy of the backup', async (context) => {
    const kube = await Kube.offline(context);
    const released = kube.releasedChart();
    const monitoring = { ...valuesOfManual().monitoring, alerts: false, dashboard: false };
    const all = { ...valuesOfManual(), monitoring, tls: { enabled: true, certManager: true } };
    const open = { settings: { LOGDRIVE_INSECURE: true } };
    for (const values of [open, { ...open, backup: valuesOfManual().backup }, all]) {
      const render = async (chart: string): Promise<KubeObject[]> =>
        objectsIn(await kube.ok('helm', ['template', 'jobs', chart, '--values', '-'], JSON.stringify(values)));
      const expected = (await render(released)).map((object) =>
        object.kind === 'Deployment'
          ? { ...object, spec: { ...object.spec!, strategy: { type: 'Recreate' } } }
          : object,
      );
      expect(await render(CHART)).toEqual(expected);
    }
  });

  test.for(['helm', 'helm3'] as const)('is a dependency with a name of its own in %s', async (program, context) => {
    const kube = await Kube.offline(context);
    const parent = join(kube.dir, 'shop');
    const [dependencies, defaults] = blocksOf('kubernetes', 'As a dependency', 'yaml');
    cpSync(CHART, join(parent, 'charts/logdrive'), { recursive: true });
    writeFileSync(join(parent, 'Chart.yaml'), `apiVersion: v2\nname: shop\nversion: 1.0.0\n${dependencies}`);
    writeFileSync(join(parent, 'values.yaml'), defaults!);
    const render = async (release: string, chart: string, values: object): Promise<KubeObject[]> =>
      objectsIn(await kube.ok(program, ['template', release, chart, '--values', '-'], JSON.stringify(values)));
    const logdrive = { ...valuesOfManual(), tls: { enabled: true, certManager: true } };
    expect(await render('shop.1', parent, { logdrive })).toEqual(await render('shop-log', CHART, logdrive));
    expect(await render('shop', parent, { logdrive: { enabled: false } })).toEqual([]);
  });

  test('gives the nodes and the backup their own accounts and volumes, and labels that no selector has', async (context) => {
    const own = (name: string) => ({
      serviceAccountName: name,
      extraVolumes: [{ name, emptyDir: {} }],
      extraVolumeMounts: [{ name, mountPath: '/extra' }],
    });
    const podLabels = { 'example.com/team': 'true' };
    const values = {
      podLabels,
      ...own('logdrive'),
      backup: { enabled: true, repository: 's3://b/', ...own('logdrive-backup') },
    };
    const manifests = await (await Kube.offline(context)).render(INSECURE, values);
    for (const [of, app] of Object.entries({ StatefulSet: 'logdrive', Deployment: 'logdrive-backup' })) {
      const { spec } = objectsIn(manifests).find(({ kind }) => kind === of)!;
      const { extraVolumes: volumes, extraVolumeMounts } = own(app);
      const containers = [{ volumeMounts: expect.arrayContaining(extraVolumeMounts) }];
      expect(spec).toHaveProperty('selector', { matchLabels: { app } });
      expect(spec).toMatchObject({
        template: {
          metadata: { labels: { app, ...podLabels } },
          spec: { serviceAccountName: app, volumes, containers },
        },
      });
    }
    expect(manifests).not.toContain('envFrom');
  });

  test('gives the nodes the archive, with a secret or with their service account', async (context) => {
    const kube = await Kube.offline(context);
    const podOf = async (values: object): Promise<unknown> =>
      objectsIn(await kube.render(INSECURE, values)).find(({ kind }) => kind === 'StatefulSet')!.spec;
    const values = parse(blocksOf('kubernetes', 'Archive', 'yaml')[0]!);
    const { url } = values.archive;
    const env = expect.arrayContaining([{ name: 'LOGDRIVE_ARCHIVE__URL', value: url }]);
    expect(await podOf(values)).toMatchObject({
      template: { spec: { containers: [{ env, envFrom: [{ secretRef: { name: 'bucket' } }] }] } },
    });
    expect(await podOf({ archive: { url }, serviceAccountName: 'nodes' })).toMatchObject({
      template: { spec: { serviceAccountName: 'nodes', containers: [{ env }] } },
    });
  });

  test('passes settings on as text, and adds the host of the ingress to the origins', async (context) => {
    const kube = await Kube.offline(context);
    const settings = {
      LOGDRIVE_STREAMS__MEMORY_BYTES: 536_870_912,
      LOGDRIVE_BOOTSTRAP: false,
      LOGDRIVE_HTTP__ORIGINS: 'https://app.example',
    };
    const [set] = objectsIn(await kube.render(['-s', 'templates/statefulset.yaml'], { ...valuesOfManual(), settings }));
    const env = expect.arrayContaining([
      { name: 'LOGDRIVE_STREAMS__MEMORY_BYTES', value: '536870912' },
      { name: 'LOGDRIVE_BOOTSTRAP', value: 'false' },
      { name: 'LOGDRIVE_HTTP__ORIGINS', value: 'https://app.example,https://log.example.com' },
    ]);
    expect(set!.spec).toMatchObject({ template: { spec: { containers: [{ env }] } } });
  });

  test('installs the alerts and the dashboard as they are', async (context) => {
    const objects = objectsIn(await (await Kube.offline(context)).render([], valuesOfManual()));
    const [rules, dashboard] = ['PrometheusRule', 'ConfigMap'].map((of) => objects.find(({ kind }) => kind === of));
    expect(rules!.spec).toEqual(parse(readFileSync(`${CHART}/alerts.yaml`, 'utf8')));
    expect(dashboard).toMatchObject({ data: { 'logdrive.json': readFileSync(`${CHART}/dashboard.json`, 'utf8') } });
  });

  test('names a job whose query counts the due jobs of one queue, for scaling its workers', async (context) => {
    const kube = await Kube.offline(context);
    const { query } = parse(readFileSync(`${CHART}/kubernetes/workers.yaml`, 'utf8')).spec.triggers[0].metadata;
    expect(blocksOf('kubernetes', 'Workers', 'promql')).toEqual([query]);
    const monitor = await kube.render([...INSECURE, '--set', 'monitoring.enabled=true']);
    const [, job] = /targetLabel: job, replacement: (\S+)/.exec(monitor)!;
    const series = (labels: string, values: string, of = job): object => ({
      series: `logdrive_queue_waiting{job="${of}", topic="mails", ${labels}}`,
      values,
    });
    const expected = (minute: number, ...values: number[]): object => ({
      expr: query,
      eval_time: `${minute}m`,
      exp_samples: values.map((value) => ({ labels: '{}', value })),
    });
    const input_series = [
      // The partition of the first node moves to the third, the queue empties, and then no node answers.
      series('queue="send", instance="0"', '200 stale'),
      series('queue="send", instance="1"', '50 50 0 stale'),
      series('queue="send", instance="2"', '_ 300 0 stale'),
      series('queue="archive", instance="0"', '7x3'),
      series('queue="send", instance="0"', '9x3', 'logdrive/staging/logdrive'),
    ];
    const promql_expr_test = [expected(0, 250), expected(1, 350), expected(2, 0), expected(3)];
    const file = join(kube.dir, 'cases.yaml');
    writeFileSync(file, JSON.stringify({ tests: [{ interval: '1m', input_series, promql_expr_test }] }));
    expectAccepted(context, 'promtool', ['test', 'rules', file]);
  });
});

/** Runs the programs of the guides that name other machines or wait for a cluster. Only their addresses are others. */
import assert from 'node:assert/strict';
import { Deployment, type IDeployment } from 'kubernetes-models/apps/v1/Deployment';
import { type IService, Service } from 'kubernetes-models/v1/Service';
import { parse, parseAllDocuments } from 'yaml';
import { freePort } from '../../../bench/harness/ports.ts';
import { readField } from '../../../src/base/errors.ts';
import { type ClusterNode, createNode, lan, type NodeOptions } from '../../../src/index.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { joinTimeoutMs } from '../../patient-join.ts';
import { buildTimeoutMs } from '../built-package.ts';
import { eventually, type Program, Programs } from '../process-fixture.ts';
import { RealBrokers } from '../real-brokers.ts';

const key = 'the key of this cluster';
const block = (page: string, name: string): string => readNamedBlock(`docs/guide/${page}.md`, name);

describe('the programs of the guides to nodes', function guides() {
  this.timeout(buildTimeoutMs);
  const real = new RealBrokers();
  let programs: Programs;
  let changes: string[];
  beforeEach(() => {
    [programs, changes] = [new Programs(), []];
    real.onEnd(() => programs.stop());
  });

  async function startWatcher(options: NodeOptions = {}): Promise<ClusterNode> {
    const node = createNode({ name: 'watcher', port: 0, seeds: [], logger: false, ...options });
    real.onEnd(() => node.stop());
    await node.start();
    node.members$.subscribe((event) => event.kind !== 'snapshot' && changes.push(`${event.kind} ${event.member.name}`));
    return node;
  }

  /** The program listens on loopback, with `options` unless it has its own, and prints a line at its end. */
  function run(name: string, code: string, options: NodeOptions, env: Record<string, string> = {}): Program {
    const own = JSON.stringify({ host: '127.0.0.1', port: 0, joinTimeoutMs, ...options });
    const local = code.replace('createNode()', 'createNode({})').replace('createNode({', `createNode({ ...${own},`);
    return programs.run(name, `${local}\nconsole.log('started');`, env);
  }

  async function stop(program: Program, name: string): Promise<void> {
    await program.until(/^started$/m, 0, 90_000);
    program.kill('SIGTERM');
    assert.equal(await program.exit(), 0, program.errors);
    await eventually(`${name} has left`, () => changes.includes(`left ${name}`));
  }

  it('join through the one seed that responds, and refuse to listen for other machines without a key', async () => {
    const { address } = await startWatcher({ key });
    const seeds = block('getting-started', 'machines').replace('10.0.0.1:7700', `127.0.0.1:${await freePort()}`);
    const code = seeds.replace('10.0.0.2:7700', address);
    run('gateway', code, {}, { CLUSTER_KEY: key });
    await eventually('it has joined', () => changes.includes('joined gateway'), 90_000);
    const open = programs.run('open', code);
    assert.equal(await open.exit(90_000), 1);
    assert.match(open.errors, /insecure-address/);
  });

  it('leave the cluster at SIGTERM', async () => {
    const { address } = await startWatcher();
    await stop(run('gateway', block('getting-started', 'stop'), { seeds: [address] }), 'gateway');
  });

  it('form a cluster by a DNS name, as the replicas of Compose', async () => {
    const { address } = await startWatcher({ key });
    const code = block('membership', 'container');
    const services = readField(parse(block('membership', 'compose')), 'services');
    const service = readField(services, /dns:(\w+):/.exec(code)?.[1] ?? '');
    const variables = Object.keys(readField(service, 'environment') ?? {}).map((name) => [name, key] as const);
    const length = Number(['deploy', 'replicas'].reduce(readField, service));
    const names = Array.from({ length }, (_, at) => `app-${at}`);
    const local = code.replace('app:7700', address.replace('127.0.0.1', 'localhost'));
    const replicas = names.map((name) => run(name, local, {}, { ...Object.fromEntries(variables), HOSTNAME: name }));
    await eventually('all have joined', () => names.every((name) => changes.includes(`joined ${name}`)), 90_000);
    assert.equal(replicas.length, 3);
    await Promise.all(replicas.map((replica, at) => stop(replica, `app-${at}`)));
  });

  it('get the DNS name, the variable and the ports that they use from the manifests for Kubernetes', () => {
    const code = block('membership', 'container');
    const [service, deployment] = parseAllDocuments(block('membership', 'kubernetes')).map((one): unknown =>
      one.toJS(),
    );
    const [headless, pods] = [new Service(service as IService), new Deployment(deployment as IDeployment)];
    for (const model of [headless, pods]) model.validate();
    assert.deepEqual([headless.toJSON(), pods.toJSON()], [service, deployment]);
    const [port] = lan().ports;
    assert.ok(code.includes(`dns:${headless.metadata?.name}:${port}`));
    const { metadata, spec } = pods.spec?.template ?? {};
    assert.deepEqual(headless.spec, { clusterIP: 'None', publishNotReadyAddresses: true, selector: metadata?.labels });
    const [container] = spec?.containers ?? [];
    assert.ok(code.includes(`key: process.env.${container?.env?.[0]?.name},`));
    assert.deepEqual(
      container?.ports,
      ['TCP', 'UDP'].map((protocol) => ({ containerPort: port, protocol })),
    );
  });

  it('get the stored setting before the start is complete, and then each change', async () => {
    const { address, resources } = await startWatcher({ registry: true, data: real.file('data') });
    const text = block('resources', 'limits.yaml');
    await resources.apply([{ file: 'limits.yaml', text }]);
    const program = run('shop', block('resources', 'watch'), { seeds: [address] });
    await program.until(/^at most 20 orders\nstarted$/m, 0, 90_000);
    await resources.delete(['config/limits']);
    await program.until(/^started\nat most 10 orders$/m);
  });

  it('open their gateway after their database, and not at all if that fails', async () => {
    const code = block('resources', 'parts').replace('Gateway(node)', "Gateway(node, { listen: '127.0.0.1:0' })");
    const withDatabase = (name: string, body: string): Program =>
      run(name, code.replace(/^declare .*/m, `async function connectDatabase() { ${body} }`), { seeds: [] });
    const failing = withDatabase('failing', "throw new Error('no table');");
    await withDatabase('working', '').until(/^started$/m, 0, 90_000);
    assert.equal(await failing.exit(90_000), 1);
    assert.match(failing.errors, /database did not start: no table/);
  });

  it('give spans of events and calls to the SDK of the process', async () => {
    const sdk = `import { NodeTracerProvider } from '@opentelemetry/sdk-trace-node';
      const printer = { onStart() {}, onEnd: ({ name }) => console.log('span', name) };
      new NodeTracerProvider({ spanProcessors: [printer] }).register();`;
    const work = `import { call, defineService } from 'scalebus';
      const shop = defineService('shop', { version: '1.0.0', methods: { price: call() } });
      node.rpc.register(shop, { price: () => 1 });
      node.bus.publish('/order', await node.rpc.client(shop).price());`;
    const program = run('traced', [sdk, block('monitoring', 'sdk'), work].join('\n'), { seeds: [] });
    await program.until(/^span .*shop.*price[^]*^span publish/m, 0, 90_000);
  });
});

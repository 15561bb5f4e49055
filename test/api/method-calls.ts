/** How `method-options.test.ts` calls each public method that takes options. A new method needs a row here. */
// oxlint-disable typescript/no-unsafe-never -- the options are wrong on purpose, and each method has another type
import { of } from 'rxjs';
import * as browser from '../../src/clients/browser/index.ts';
import { createClient } from '../../src/clients/http/index.ts';
import { ScalebusModule } from '../../src/clients/nestjs/index.ts';
import { ScalebusClient, ScalebusServer } from '../../src/clients/nestjs/microservices.ts';
import * as scalebus from '../../src/index.ts';
import { createNode as createCoreNode } from '../../src/node/core.ts';
import { exploreFaults, SimCluster } from '../../src/testing/index.ts';

/** The options under test. They are often wrong on purpose, so they have the type that every parameter takes. */
type Options = never;
export type Call = (options: Options) => unknown;

let serial = 0;
const fresh = (): string => `n${(serial += 1)}`;
const ignore = (): undefined => undefined;
/** Adds the options that a method needs. */
const plus = (needed: object, options: object): Options => ({ ...needed, ...options }) as Options;
const has = (options: object, pattern: RegExp): boolean => Object.keys(options).some((name) => pattern.test(name));

const service = scalebus.defineService('walk', {
  version: '1.0.0',
  methods: { one: scalebus.call(), many: scalebus.stream() },
});
const absent = scalebus.defineService('absent', { version: '1.0.0', methods: { one: scalebus.call() } });
const event = scalebus.defineEvent('/walk/{id}');
const product = scalebus.defineProduct('pump', { commands: { go: {} } });

/** Methods that need no node. */
export const plainCalls: Record<string, Call> = {
  // Without a start, it creates no directory.
  createNode: (o) => scalebus.createNode(plus(has(o, /^history/) ? { data: 'data', registry: true } : {}, o)),
  createCoreNode: (o) => createCoreNode(o),
  createLocalBus: (o) => scalebus.createLocalBus(o),
  call: (o) => scalebus.call(o),
  oneWay: (o) => scalebus.oneWay(o),
  stream: (o) => scalebus.stream(o),
  channel: (o) => scalebus.channel(o),
  defineService: (o) => scalebus.defineService('walk', plus({ version: '1.0.0', methods: {} }, o)),
  defineDeviceProtocol: (o) => scalebus.defineDeviceProtocol(plus({ decode: ignore }, o)),
  defineError: (o) => scalebus.defineError('walk-error', o),
  defineEvent: (o) => scalebus.defineEvent('/walk', o),
  defineJob: (o) => scalebus.defineJob('walk', o),
  defineObject: (o) => scalebus.defineObject('walk', plus({ state: {}, methods: {} }, o)),
  defineProduct: (o) => scalebus.defineProduct('walk', o),
  cacheCalls: (o) => scalebus.cacheCalls(plus(has(o, /^ttl/) ? {} : { ttl: '1s' }, plus({ methods: ['walk/one'] }, o))),
  fallbackCalls: (o) => scalebus.fallbackCalls(plus({ answer: ignore }, o)),
  limitCalls: (o) => scalebus.limitCalls(plus({ perSecond: 1 }, o)),
  registerClass: (o) => scalebus.registerClass('walk', WeakRef, o),
  loadDeviceProtocol: (o) => scalebus.loadDeviceProtocol('json', o),
  JsonLogger: (o) => new scalebus.JsonLogger(o),
  ProcessMetrics: (o) => new scalebus.ProcessMetrics(o),
  RetryLaterError: (o) => new scalebus.RetryLaterError('later', o),
  'ScalebusModule.forRootAsync': (o) => ScalebusModule.forRootAsync(plus({ useFactory: () => ({}) }, o)),
  'SimFaults.setEdge': (o) => new SimCluster(1, []).network.faults.setEdge('a', 'b', o),
  'SimFaults.setEverywhere': (o) => new SimCluster(1, []).network.faults.setEverywhere(o),
};

/** Methods that would start processes or a long search. The test always gives them an unknown option too. */
export const refusedCalls: Record<string, Call> = {
  runProcesses: (o) => scalebus.runProcesses(o, ignore),
  exploreFaults: (o) => exploreFaults(() => assertNever(), o),
  'SimCluster.start': (o) => new SimCluster(1, ['a']).start('a', o),
  'SimCluster.startAll': (o) => new SimCluster(1, ['a']).startAll(o),
};

function assertNever(): never {
  throw new Error('the search has started');
}

/** Prepares a simulated node, and returns the calls of its methods. */
export async function createNodeCalls(node: scalebus.ClusterNode): Promise<Record<string, Call>> {
  return {
    ...createCoreCalls(node),
    ...(await createStateCalls(node)),
    ...(await createWorkCalls(node)),
    ...createFeatureCalls(node),
    ...(await createDeviceCalls(node)),
  };
}

function createCoreCalls(node: scalebus.ClusterNode): Record<string, Call> {
  const { bus, rpc } = node;
  const handlers = { one: ignore, many: () => [] };
  rpc.register(service, handlers);
  return {
    'CoreNode.start': (o) => node.start(o),
    'Startup.whenReady': (o) => node.startup.whenReady(o),
    'Contexts.run': (o) => node.context.run(o, ignore),
    CallOptions: (o) => rpc.client(service).one(undefined, o),
    StreamOptions: (o) => rpc.client(service).many(undefined, o),
    'RpcManager.callAll': (o) => rpc.callAll(service, 'one', undefined, o),
    'RpcManager.client': (o) => void rpc.client(service, o),
    'RpcManager.invoke': (o) => rpc.invoke('walk', 'one', undefined, o),
    'RpcManager.invokeStream': (o) => rpc.invokeStream('walk', 'many', undefined, o),
    'RpcManager.register': (o) => rpc.register(service, handlers, plus({ id: fresh() }, o)),
    'RpcManager.whenAvailable': (o) => rpc.whenAvailable(absent, o),
    'BusApi.publish': (o) => bus.publish('/walk', 1, o),
    'BusApi.broadcast': (o) => bus.broadcast('/walk', 1, o),
    'BusApi.publishConfirmed': (o) => bus.publishConfirmed('/walk', 1, o),
    'BusApi.subscribe': (o) => bus.subscribe('/walk', ignore, o),
    'BusSubscription.ready': (o) => bus.subscribe('/ready', ignore).ready(o),
    'BusObservable.ready': (o) => bus.observe('/ready').ready(o),
    'EventBus.observe': (o) => bus.observe('/walk', o),
    'EventBus.publishFrom': (o) => bus.publishFrom('/walk', of(1), o),
    'EventBus.publishMany': (o) => bus.publishMany('/walk', [1], o),
    'BusApi.request': (o) => bus.request('/question', 1, o),
    'BusApi.requestMany': (o) => bus.requestMany('/question', 1, o),
    'EventBus.respond': (o) => bus.respond('/other', ignore, o),
    'EventBus.tap': (o) => bus.tap('/walk', o),
    'EventDefinition.observe': (o) => event.observe(bus, o),
    'EventDefinition.publishConfirmed': (o) => event.publishConfirmed(bus, { id: 'a' }, 1, o),
    ScalebusClient: (o) => new ScalebusClient(plus({ node }, o)),
    ScalebusServer: (o) => new ScalebusServer(plus({ node }, o)),
    createConsole: (o) => scalebus.createConsole(node, o),
  };
}

async function createStateCalls({
  registry,
  resources,
  shared,
  streams,
}: scalebus.ClusterNode): Promise<Record<string, Call>> {
  const stream = await streams.define('walk', {});
  await Promise.all([registry.lock('held'), registry.elect('held', 'a'), shared.join()]);
  return {
    'Registry.get': (o) => registry.get('/walk', o),
    'Registry.list': (o) => registry.list('/walk', o),
    'Registry.children': (o) => registry.children('/walk', o),
    'Registry.put': (o) => registry.put('/walk', 'a', o),
    'Registry.delete': (o) => registry.delete('/walk', o),
    'Registry.commit': (o) => registry.commit(plus({ writes: [] }, o)),
    'Registry.watch': (o) => registry.watch('/walk', o),
    'Registry.lock': (o) => registry.lock(has(o, /signal/) ? 'held' : fresh(), o),
    'Registry.elect': (o) => registry.elect(has(o, /signal/) ? 'held' : fresh(), 'b', o),
    'Registry.register': () => registry.register('walk'),
    'Resources.apply': (o) => resources.apply([], o),
    'Resources.delete': (o) => resources.delete(['config/walk'], o),
    'Resources.rollback': (o) => resources.rollback(undefined, undefined, o),
    'Resources.wait': (o) => resources.wait(1000, '1m', o),
    'SharedMap.set': (o) => shared.map('walk').set('a', 1, o),
    'SharedMap.setIfAbsent': (o) => shared.map('walk').setIfAbsent('a', 1, o),
    'SharedMap.local': (o) => shared.map('walk').local(o),
    'SharedMap.get': (o) => shared.map('walk').get('a', o),
    'SharedMap.delete': (o) => shared.map('walk').delete('a', o),
    'SharedMap.size': (o) => shared.map('walk').size(o),
    'SharedMap.entries': (o) => shared.map('walk').entries(o),
    'SharedCollection.clear': (o) => shared.map('walk').clear(o),
    'SharedCounter.add': (o) => shared.counter('walk').add(1, o),
    'SharedCounter.get': (o) => shared.counter('walk').get(o),
    'SharedSet.has': (o) => shared.set('walk').has('a', o),
    'SharedSet.delete': (o) => shared.set('walk').delete('a', o),
    'SharedSet.size': (o) => shared.set('walk').size(o),
    'SharedSet.values': (o) => shared.set('walk').values(o),
    'SharedQueue.push': (o) => shared.queue('pushed').push(1, o),
    'SharedQueue.size': (o) => shared.queue('walk').size(o),
    'SharedSet.add': (o) => shared.set('walk').add('a', o),
    'SharedQueue.take': (o) => shared.queue('walk').take(plus(has(o, /signal/) ? { wait: '1h' } : {}, o)),
    'Streams.define': (o) => streams.define('walk', {}, o),
    'Streams.update': (o) => streams.update('walk', o),
    'Streams.open': (o) => streams.open('absent', o),
    'Streams.publishAt': (o) => streams.publishAt(0, '/walk', 1, o),
    'EventStream.append': (o) => stream.append(1, o),
    'EventStream.read': (o) => stream.read(o),
    'EventStream.consumer': (o) => stream.consumer(fresh(), o),
    'StreamConsumer.handle': (o) => stream.consumer(fresh()).handle(ignore, o),
    'StreamConsumer.reset': (o) => stream.consumer('reset').reset(o),
  };
}

async function createWorkCalls({ jobs, objects }: scalebus.ClusterNode): Promise<Record<string, Call>> {
  let action: (object: scalebus.KeyedObject<object>) => unknown = ignore;
  const methods = { run: (object: scalebus.KeyedObject<object>) => void action(object), idle: ignore };
  const type = await objects.define(scalebus.defineObject('walk', { slots: 1, state: {}, methods }));
  const inObject = (run: typeof action): Promise<unknown> => {
    action = run;
    return objects.get(type, 'a').run();
  };
  await jobs.define('walk', {}, ignore);
  await jobs.start('walk', { id: 'later', delay: '1d' });
  return {
    ObjectCallOptions: (o) => objects.get(type, 'a').idle(undefined, o),
    'KeyedObject.append': (o) => inObject((object) => object.append('walk', 1, o)),
    'KeyedObject.startJob': (o) => inObject((object) => object.startJob('walk', o)),
    'KeyedObject.setReminder': (o) => inObject((object) => object.setReminder('idle', o)),
    'KeyedObject.setTimer': (o) => inObject((object) => object.setTimer('idle', o)),
    'KeyedObjects.define': (o) => objects.define(fresh(), plus({ slots: 1, state: {}, methods: {} }, o)),
    'Jobs.define': (o) => jobs.define(fresh(), o, ignore),
    'Jobs.start': (o) => jobs.start('walk', plus({ id: fresh() }, o)),
    'Jobs.add': (o) => jobs.add('walk', o),
    'Jobs.startMany': (o) => jobs.startMany('walk', [{ id: fresh() }], o),
    'Jobs.list': (o) => jobs.list('walk', o),
    'Jobs.retry': (o) => jobs.retry('walk', 'absent', o),
    'Jobs.retryAll': (o) => jobs.retryAll('walk', plus({ state: 'failed' }, o)),
    'Jobs.cancelAll': (o) => jobs.cancelAll('walk', plus({ state: 'running' }, o)),
    'Jobs.removeAll': (o) => jobs.removeAll('walk', plus({ state: 'done' }, o)),
    'Jobs.wait': (o) => jobs.wait('walk', 'later', o),
  };
}

function createFeatureCalls(node: scalebus.ClusterNode): Record<string, Call> {
  const { bridges, files, history, rollouts } = node;
  const alarms = scalebus.clusterAlarms(node);
  const range = { device: 'pump/a', dryRun: true };
  return {
    'Bridges.list': (o) => bridges.list(o),
    'Bridges.send': (o) => bridges.send('walk', '/walk', 1, o),
    'Files.put': (o) => files.put('walk', new Uint8Array(1), o),
    'Files.get': (o) => files.get('walk', o),
    'Files.sign': (o) => files.sign('walk', o),
    'History.query': (o) => history.query(toRange(o)),
    'History.points': (o) => history.points(toRange(o)),
    'History.read': (o) => history.read(toRange(o)),
    'History.entries': (o) => history.entries(toRange(o)),
    'History.compact': (o) => history.compact(o),
    'History.move': (o) => history.move(plus({ ...range, target: 'pump/b' }, o)),
    'History.removeRange': (o) =>
      history.removeRange(plus(has(o, /^time/) ? range : { ...range, from: 0, to: 4e12 }, o)),
    'Rollouts.devices': (o) => rollouts.devices('walk', o),
    'Rollouts.retry': (o) => rollouts.retry('walk', o),
    'Rollouts.watch': (o) => rollouts.watch('walk', o),
    startRules: (o) => scalebus.startRules(node, [{ name: fresh(), from: '/walk/in', to: '/walk/out' }], o),
    replayRule: (o) => scalebus.replayRule(node, 'walk', o),
    resumeRule: (o) => scalebus.resumeRule(node, 'walk', o),
    'Alarms.list': (o) => alarms.list(o),
    'Alarms.acknowledge': (o) => alarms.acknowledge(plus({ rule: 'walk', key: 'a' }, o)),
    'Alarms.clear': (o) => alarms.clear(plus({ rule: 'walk', key: 'a' }, o)),
    'Alarms.mute': (o) => alarms.mute(plus({ rule: 'walk' }, o)),
  };
}

/** Gives a time that is under test a range in which it fits. */
function toRange(options: object): Options {
  return plus({ devices: ['pump/a'], ...(has(options, /^from/) && { to: 4e12 }) }, options);
}

async function createDeviceCalls(node: scalebus.ClusterNode): Promise<Record<string, Call>> {
  const { devices } = node;
  const broker = scalebus.createMqttBroker(node, { listen: 'a:1883', allowAnonymous: true, insecure: true });
  await Promise.all([broker.start(), devices.put('pump/a')]);
  const session = await devices.connect('pump', 'online');
  const typedSession = await devices.connect(product, 'typed');
  return {
    'ProductSessions.connect': (o) => devices.connect('pump', fresh(), o),
    'ProductSessions.respond': (o) => devices.respond('pump', { [fresh()]: ignore }, o),
    'DeviceSession.connect': (o) => session.connect('pump', fresh(), o),
    'DeviceSession.report': (o) => session.report({ speed: 1 }, o),
    'DeviceSession.event': (o) => session.event('started', {}, o),
    'DeviceSession.request': (o) => session.request('ask', {}, o),
    'ProductSession.connect': (o) => typedSession.connect(product, fresh(), o),
    'ProductSession.report': (o) => typedSession.report({}, o),
    'Devices.list': (o) => devices.list(o),
    'Devices.count': (o) => devices.count(o),
    'Devices.watch': (o) => devices.watch(o),
    'Devices.export': (o) => devices.export(o),
    'Devices.put': (o) => devices.put('pump/a', o),
    'Devices.tryPut': (o) => devices.tryPut('pump/a', o),
    'Devices.remove': (o) => devices.remove('pump/b', o),
    'Devices.command': (o) => devices.command('pump/a', 'go', null, o),
    'Devices.commandAll': (o) => devices.commandAll({ product: 'pump' }, 'go', null, o),
    'Devices.result': (o) => devices.result('pump/a', 'absent', o),
    'Devices.cancel': (o) => devices.cancel('pump/a', 'absent', o),
    'Devices.history': (o) => devices.history('pump/a', plus(has(o, /^from/) ? { to: 4e12 } : { from: 0 }, o)),
    'Devices.want': (o) => devices.want('pump/a', { speed: 1 }, o),
    'ProductDevices.commandAll': (o) => devices.of(product).commandAll(o, 'go'),
    'ProductDevices.result': (o) => devices.of(product).result('a', 'go', 'absent', o),
    'ProductDevices.put': (o) => devices.of(product).put('a', o),
    'ProductDevices.want': (o) => devices.of(product).want('a', {}, o),
    'SecretRotations.rotate': (o) => devices.rotate('pump/absent', o),
    'SecretRotations.rotateProduct': (o) => devices.rotateProduct('absent', o),
    createMqttBroker: (o) => scalebus.createMqttBroker(node, o),
    'MqttBroker.deny': (o) => broker.deny(plus({ by: 'client', value: fresh() }, o)),
    createMqttGateway: (o) => scalebus.createMqttGateway(node, o),
    createGateway: (o) => scalebus.createGateway(node, plus({ component: assertNever }, o)),
    startListener: (o) => scalebus.startListener(node, toListener(o)),
  };
}

/** Chooses a transport that has the option under test. Its addresses are in the simulated network. */
function toListener(options: object): Options {
  const port = 7000 + Number(fresh().slice(1));
  const modbus = { connect: `modbus://a:${port}`, units: { 1: 'pump/a' }, registers: { speed: { holding: 0 } } };
  if (has(options, /^(?:every|answer|gap)/)) return plus(modbus, options);
  const scheme = has(options, /^(?:poll|onlineFor)/) ? 'http' : 'tcp';
  return plus({ listen: `${scheme}://a:${port}`, insecure: true }, options);
}

/** Connects the clients to a real node on loopback, and returns the calls of their methods. */
export async function createClientCalls(stack: AsyncDisposableStack): Promise<Record<string, Call>> {
  const node = stack.use(scalebus.createNode({ host: '127.0.0.1', port: 0, seeds: [], logger: false }));
  await node.start();
  const web = stack.use(scalebus.createConsole(node, { listen: '127.0.0.1:0' }));
  const broker = stack.use(scalebus.createMqttBroker(node, { listen: '127.0.0.1:0', allowAnonymous: true }));
  await Promise.all([web.start(), broker.start()]);
  const [addresses, login] = [[node.address], { token: web.token }];
  const guest = stack.use(await scalebus.connectGuest({ addresses }));
  const page = stack.use(await browser.connect(web.url, login));
  const server = stack.use(await scalebus.connectRsocket({ address: node.address }));
  const http = createClient(web.url, login);
  const fleet = { product: { name: 'pump' }, brokers: broker.urls, count: 1 };
  const simulation = stack.use(await scalebus.simulateDevices(fleet));
  return {
    connectGuest: (o) => scalebus.connectGuest(plus({ addresses }, o)),
    'GuestNode.publish': (o) => guest.publish('/walk', 1, o),
    'GuestNode.request': (o) => guest.request('/walk', 1, o),
    'GuestNode.requestMany': (o) => guest.requestMany('/walk', 1, o),
    'GuestNode.invoke': (o) => guest.invoke('walk', 'one', 1, o),
    'GuestNode.invokeStream': (o) => guest.invokeStream('walk', 'many', 1, o),
    'GuestNode.subscribe': (o) => guest.subscribe(['/walk'], o),
    'GuestNode.tap': (o) => guest.tap('/walk', o),
    connectRsocket: (o) => scalebus.connectRsocket(plus({ address: node.address }, o)),
    'RsocketServer.client': (o) => void server.client(service, o),
    connect: (o) => browser.connect(web.url, plus(login, o)),
    'BrowserClient.call': (o) => page.call('walk', 'one', 1, o),
    'BrowserClient.stream': (o) => page.stream('walk', 'many', 1, o),
    'BrowserClient.publish': (o) => page.publish('/walk', 1, o),
    'BrowserClient.request': (o) => page.request('/walk', 1, o),
    'BrowserClient.subscribe': (o) => page.subscribe('/news', ignore, o),
    createClient: (o) => createClient(web.url, o),
    'ClusterClient.call': (o) => http.call('walk', 'one', 1, o),
    'ClusterClient.publish': (o) => http.publish('/walk', 1, o),
    'ClusterClient.append': (o) => http.append('walk', 1, o),
    'ClusterClient.addJob': (o) => http.addJob('walk', o),
    'ClusterClient.startJob': (o) => http.startJob('walk', plus({ id: 'a' }, o)),
    'ClusterClient.work': (o) =>
      has(o, /^(?:wait|lease)/)
        ? http.work(plus({ stream: 'absent', consumer: 'a', limit: 1 }, o), ignore)
        : http.work({ job: 'walk' }, ignore, o),
    simulateDevices: (o) => scalebus.simulateDevices(plus(fleet, o)),
    'DeviceSimulation.online': (o) => simulation.online(o),
  };
}

/** One process of deploy.slow.test.ts. Each handler takes a lock, calls on, and stores what it has done. */
import { once } from 'node:events';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { call, type ClusterNode, createNode, defineObject, defineService } from '../../src/index.ts';
import { joinTimeoutMs } from '../patient-join.ts';

const { NAME: name = '', PORT, VOTERS = '', LABEL: label = '', FOLDER: folder = '', FRAMEWORK } = process.env;
const lockFile = join(folder, 'lock');
const voters = VOTERS.split(',');
const shop = defineService('shop', {
  version: '1.0.0',
  methods: { order: call<string>(), price: call<string, number>(), linger: call<string>() },
});
const group = { name: 'shop', strategy: 'random' } as const;
// Loading blocks the process for seconds on a busy machine. A node that had joined would hold up the copies and locks of all.
if (FRAMEWORK === 'Fastify') await import('fastify');
if (FRAMEWORK === 'NestJS') await Promise.all([import('../clients/nestjs/http-app.ts'), import('scalebus/nestjs')]);
const node: ClusterNode = createNode({
  name,
  label,
  port: Number(PORT),
  seeds: voters,
  data: join(folder, name),
  registry: { voters },
  joinTimeoutMs,
  drain: '20s',
});
await node.start();
const done = await node.streams.define('done', { copies: 3 });
/** Like a pool of database connections. */
let isOpen = true;

async function work(id: unknown): Promise<void> {
  const lock = await node.registry.lock('books');
  try {
    appendFileSync(lockFile, '(');
    await pause(5);
    await node.rpc.client(shop).price('tea');
    if (!isOpen || !lock.isHeld) throw new Error('the handler has lost its pool or its lock');
    appendFileSync(lockFile, ')');
  } finally {
    await lock.release();
  }
  await done.append(id);
}

/** Outlasts its caller. It holds no lock, for which the stop would wait anyway. */
async function linger(id: string): Promise<void> {
  process.stdout.write('the handler lingers\n');
  await once(node.stopping, 'abort');
  await pause(1000);
  if (isOpen) await done.append(id);
}

/** Is open during the shutdown, and needs a responder of its own node. */
async function answerHttp(id: string): Promise<string> {
  process.stdout.write('the request is open\n');
  await once(process, 'SIGTERM');
  await pause(2000);
  await done.append((await node.bus.request(`/echo/${name}`, id)).value);
  return 'done';
}

async function defineOthers(): Promise<void> {
  node.bus.respond(`/echo/${name}`, ({ value }) => value);
  (await node.streams.define('orders', { copies: 3 })).consumer('billing').handle(({ value }) => work(value));
  await node.jobs.define('bill', {}, ({ id }) => work(id));
  await node.objects.define(defineObject('cart', { state: {}, methods: { pay: (_cart, id: string) => work(id) } }));
}

async function startPlain(): Promise<void> {
  node.rpc.register(shop, { order: work, linger, price: () => 1 });
  node.bus.subscribe('/order', ({ value }) => work(value), { group });
  node.bus.respond('/question', ({ value }) => work(value), { group });
  await defineOthers();
}

async function stop(): Promise<void> {
  await node.stop();
  isOpen = false;
}

async function startFastify(): Promise<() => Promise<unknown>> {
  const { fastify } = await import('fastify');
  await startPlain();
  const app = fastify();
  app.post<{ Params: { id: string } }>('/:id', async ({ params }, reply) => {
    await answerHttp(params.id);
    return reply.header('connection', 'close').send('done');
  });
  app.addHook('onClose', stop);
  process.stdout.write(`http ${await app.listen({ host: '127.0.0.1', port: 0 })}\n`);
  return () => app.close();
}

async function startNest(): Promise<() => Promise<unknown>> {
  const { startHttpApp } = await import('../clients/nestjs/http-app.ts');
  const { Respond, ScalebusModule, Serve, Subscribe } = await import('scalebus/nestjs');
  @Serve(shop)
  class Shop {
    readonly order = work;
    readonly linger = linger;
    readonly price = (): number => 1;
    readonly onModuleInit = defineOthers;

    @Subscribe('/order', { group })
    @Respond('/question', { group })
    take({ value }: { readonly value: unknown }): Promise<void> {
      return work(value);
    }

    onModuleDestroy(): void {
      isOpen = false;
    }
  }
  const root = { module: Object, imports: [ScalebusModule.forRoot(node)], providers: [Shop] };
  const { app, url } = await startHttpApp(root, (path) => answerHttp(path.slice(1)));
  process.stdout.write(`http ${url}\n`);
  return () => app.close();
}

let close: () => Promise<unknown> = stop;
if (FRAMEWORK === 'Fastify') close = await startFastify();
else if (FRAMEWORK === 'NestJS') close = await startNest();
else await startPlain();
process.once('SIGTERM', () => void close());
process.stdout.write('ready\n');

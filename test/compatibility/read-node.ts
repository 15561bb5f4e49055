/** Starts nodes, and reads their routes and built-in services. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type * as Scalebus from '../../src/index.ts';
import { type Product, quiet } from './product.ts';
import type { Facts } from './record-file.ts';

interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly Schema[];
  readonly oneOf?: readonly Schema[];
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
  readonly required?: readonly string[];
}

interface Content {
  readonly content?: Readonly<Record<string, { readonly schema?: Schema }>>;
}

interface Operation {
  readonly operationId: string;
  readonly description?: string;
  readonly parameters?: ReadonlyArray<{ name: string; in: string; required?: boolean; schema: Schema }>;
  readonly requestBody?: Content;
  readonly responses: Readonly<Record<string, Content | undefined>>;
}

interface OpenApi {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
}

/** Describes what `/api/openapi.json` says: each route with its right, its input and its answer. */
export async function listRoutes({ createConsole, createNode }: Product): Promise<Facts> {
  const node = createNode({ port: 0, seeds: [], logger: quiet });
  await node.start();
  try {
    const server = createConsole(node, { listen: '127.0.0.1:0' });
    await server.start();
    const answer = await fetch(`${server.url}api/openapi.json`);
    const document = (await answer.json()) as OpenApi;
    await server.stop();
    return new Map(
      Object.entries(document.paths).flatMap(([path, methods]) =>
        Object.entries(methods).flatMap(([method, operation]) =>
          describeRoute(`${method.toUpperCase()} ${path}`, operation, document),
        ),
      ),
    );
  } finally {
    await node.stop();
  }
}

/** The steps of a rule contain steps, without an end. */
const depthMax = 5;

type Fact = readonly [subject: string, words: readonly string[]];

function describeRoute(route: string, operation: Operation, document: OpenApi): readonly Fact[] {
  const { operationId, description = '', parameters = [], requestBody, responses } = operation;
  const [, right = 'none'] = /`((?:view|manage): \[.*?\])`/.exec(description) ?? [];
  const body = requestBody?.content?.['application/json']?.schema ?? {};
  return [
    [route, [`id ${operationId}`, `right ${right}`]],
    ...parameters.flatMap(({ name, in: place, required, schema }): readonly Fact[] => [
      ...describeSchema(`${route} ${place} ${name}`, [schema], document),
      ...(required === true ? [[`${route} needs ${place} ${name}`, []] as const] : []),
    ]),
    ...describeSchema(`${route} body`, [body], document).slice(1),
    ...(body.required ?? []).map((name): Fact => [`${route} needs body ${name}`, []]),
    ...Object.entries(responses['200']?.content ?? {}).flatMap(([type, { schema = {} }]) =>
      describeSchema(`${route} ${type}`, [schema], document),
    ),
  ];
}

function describeSchema(subject: string, given: readonly Schema[], document: OpenApi, depth = 0): readonly Fact[] {
  const resolve = (schema: Schema): readonly Schema[] =>
    schema.$ref === undefined
      ? ((schema.anyOf ?? schema.oneOf)?.flatMap(resolve) ?? [schema])
      : resolve(document.components.schemas[schema.$ref.replace('#/components/schemas/', '')] ?? {});
  const schemas = given.flatMap(resolve);
  const words = schemas.flatMap(({ type = [], const: only, enum: choices = only === undefined ? [] : [only] }) =>
    choices.length === 0 ? [type].flat() : choices.map((choice) => JSON.stringify(choice)),
  );
  const inner = new Map<string, readonly Schema[]>();
  for (const { items, properties = {}, additionalProperties: rest } of depth < depthMax ? schemas : []) {
    const steps = Object.entries(properties).map(([name, schema]) => [`.${name}`, schema] as const);
    for (const [step, schema] of [...steps, ['[]', items ?? rest] as const]) {
      if (typeof schema === 'object') inner.set(step, [...(inner.get(step) ?? []), schema]);
    }
  }
  return [
    [subject, [...new Set(words.toSorted())]],
    ...[...inner].flatMap(([step, next]) => describeSchema(subject + step, next, document, depth + 1)),
  ];
}

/** Describes the services of a node that does nothing, and of a node that uses every feature. */
export async function listServices(product: Product): Promise<Facts> {
  const data = mkdtempSync(join(tmpdir(), 'scalebus-services-'));
  const common = { port: 0, seeds: [], logger: quiet };
  const accounts = { plant: { key: 'the key of the plant' } };
  const plain = product.createNode({ ...common, name: 'plain' });
  const full = product.createNode({
    ...common,
    name: 'full',
    key: 'the key of the cluster',
    data,
    registry: true,
    accounts,
  });
  try {
    await Promise.all([plain.start(), full.start()]);
    await useEveryFeature(product, full);
    return new Map([
      ...plain.rpc.instances().map(({ service, id }): Fact => [`plain node has ${service.name}/${id}`, []]),
      ...full.rpc.instances().flatMap(describeInstance),
    ]);
  } finally {
    await Promise.all([plain.stop(), full.stop()]);
    rmSync(data, { recursive: true });
  }
}

function describeInstance({ service, id, tags }: Scalebus.ServiceInstance): readonly Fact[] {
  const ownTags = Object.keys(tags).filter((tag) => !tag.startsWith('host.'));
  return [
    [service.name, [`version ${service.version}`, `id ${id}`, ...ownTags.map((tag) => `tag ${tag}`)]],
    ...Object.entries(service.methods).map(([method, { kind, idempotent, raw }]): Fact => [
      `${service.name} ${method}`,
      [kind, idempotent ? 'idempotent' : 'not idempotent', raw ? 'raw' : 'encoded'],
    ]),
  ];
}

async function useEveryFeature(product: Product, node: Scalebus.ClusterNode): Promise<void> {
  await node.objects.define('order', { state: 0, methods: {} });
  await node.devices.put('boiler/b1', {});
  await node.streams.define('log', { topics: ['/log/**'] });
  node.bridges.defineEnd('nowhere', {
    configure: () => ({ connect: async () => ({ send: async () => [], close: async () => undefined }) }),
  });
  await node.bridges.start('cloud', { server: 'nowhere://here', forwards: ['/alarm/**'] });
  const text = `
kind: rule
name: hot
from: /boiler/{device}
each: device
alarm: { raise: value > 90, clear: value < 80 }`;
  await node.resources.wait((await node.resources.apply([{ file: 'hot.yaml', text }])).revision);
  await product.createMqttBroker(node, { listen: '127.0.0.1:0' }).start();
  const server = product.createConsole(node, { listen: '127.0.0.1:0' });
  await server.start();
}

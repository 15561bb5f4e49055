import assert from 'node:assert/strict';
import { context, propagation, SpanStatusCode, trace } from '@opentelemetry/api';
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node';
import { readField } from '../../src/base/errors.ts';
import { type LogFields, silentLogger } from '../../src/base/logger.ts';
import type { NodeOptions } from '../../src/node/options/node-options.ts';
import type { BusEvent } from '../../src/cluster/bus/api.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

const report = '/device/boiler/b1/message/property/report';
let cluster: SimCluster;

describe('traces and logs', () => {
  afterEach(() => cluster.settle(Promise.all(cluster.running.map((name) => cluster.stop(name)))));

  it('are off until someone follows them, even with a catch-all subscriber, and off again when the follower dies', async () => {
    const { a } = await start();
    const all = await follow('/**');
    a.bus.publish(report, 1);
    a.parts.logger.error('lost');
    await cluster.pass(100);
    assert.deepEqual(
      all.map(({ topic, headers }) => [topic, headers]),
      [[report, {}]],
    );
    assert.equal(a.bus.tracing, undefined);
    await follow('/trace/**');
    assert.notEqual(cluster.node('a').bus.tracing, undefined);
    cluster.kill('c', 'reset');
    await cluster.until(() => a.bus.tracing === undefined);
  });

  it("reach only followers, while a program's own events on such topics reach everyone", async () => {
    const { a } = await start();
    const local: string[] = [];
    a.bus.subscribe('/**', ({ topic }) => local.push(topic), { group: { name: 'all', strategy: 'oldest' } });
    const [all, followed] = [await follow('/**'), await follow('/trace/device/**', '/logging/error/*')];
    a.bus.publish(report, 1);
    a.parts.logger.error('lost');
    a.bus.publish('/logging/own', 1);
    await cluster.pass(100);
    assert.deepEqual(new Set(followed.map(({ topic }) => topic)), new Set([`/trace${report}`, '/logging/error/a']));
    for (const topics of [local, all.map(({ topic }) => topic)]) assert.deepEqual(topics, [report, '/logging/own']);
  });

  it('include the debug lines of one node, even though its logger drops them', async () => {
    const { a, b } = await start({ logger: false });
    const lines = await follow('/logging/debug/a');
    for (const node of [a, b]) node.parts.logger.debug('a close look', { of: node.name });
    await cluster.pass(100);
    const own = lines.filter(({ value }) => readField(value, 'text') === 'a close look');
    assert.deepEqual(
      ['level', 'nodeName', 'of'].map((name) => fieldOf(own, name)),
      [['debug'], ['a'], ['a']],
    );
    assert.equal(typeof fieldOf(own, 'timeMs')[0], 'number');
  });

  it('stay off with follow: false', async () => {
    const { a } = await start({ telemetry: { follow: false } });
    const seen = await follow('/trace/**', '/logging/**');
    a.bus.publish(report, 1);
    a.parts.logger.error('lost');
    await cluster.pass(100);
    assert.deepEqual(seen, []);
  });

  it('follow one device through a handler that waits, a stream and a request', async () => {
    const { a, b } = await start({ data: 'data' });
    const stream = await cluster.settle(b.streams.define('history'));
    a.bus.respond('/ask/*', () => 1);
    b.bus.subscribe('/device/**', ({ value }) => Promise.resolve().then(() => stream.append(value)));
    stream.consumer('work').handle(() => b.bus.request('/ask/x', 1));
    const spans = await follow('/trace/device/boiler/b1/**');
    a.bus.publish(report.replace('b1', 'b10'), 1);
    a.bus.publish(report, 2);
    await cluster.pass(2000);
    const chain: unknown[] = [];
    const childOf = (id: unknown): unknown => spans.find(({ value }) => readField(value, 'parentId') === id)?.value;
    for (let span = childOf(null); span !== undefined; span = childOf(readField(span, 'spanId'))) {
      chain.push([readField(span, 'node'), readField(span, 'name')].join(' '));
    }
    const device = '/device/{product}/{device}/**';
    assert.deepEqual(chain, [
      `a publish ${device}`,
      `b process ${device}`,
      'b append history',
      'b process history',
      'b request',
      'a process /ask/*',
    ]);
    assert.equal(spans.length, chain.length);
    assert.equal(new Set(fieldOf(spans, 'traceId')).size, 1);
  });

  it('add the node, trace and device to the log line of a failed handler', async () => {
    const own: (LogFields | undefined)[] = [];
    const { a, b } = await start({ logger: { ...silentLogger, error: (_, fields) => void own.push(fields) } });
    b.bus.subscribe(report, () => Promise.reject(new RangeError('<b>"\n')));
    const [spans, lines] = [await follow('/trace/**'), await follow('/logging/error/*')];
    a.bus.publish(report, 1);
    await cluster.pass(100);
    for (const line of [own[0], lines[0]?.value]) {
      assert.deepEqual(
        ['nodeName', 'device', 'traceId'].map((name) => readField(line, name)),
        ['b', 'b1', fieldOf(spans, 'traceId')[0]],
      );
    }
    assert.deepEqual(fieldOf(spans, 'error').filter(Boolean), ['<b>"\n']);
  });

  it('are rate-limited, and report how many lines were omitted', async () => {
    const { a } = await start();
    const [spans, lines] = [await follow('/trace/**'), await follow('/logging/warn/a')];
    for (let count = 0; count < 1000; count += 1) {
      a.bus.publish(report, count);
      a.parts.logger.warn('many', { name: 'x'.repeat(65_536) });
    }
    await cluster.pass(1100);
    a.parts.logger.warn('last');
    await cluster.pass(100);
    assert.deepEqual([spans.length, lines.length, fieldOf(lines, 'omitted').at(-1)], [100, 201, 800]);
    assert.equal(fieldOf(lines, 'name')[0], 'x'.repeat(1000));
  });

  it('do not feed a follower its own failures', async () => {
    const { a } = await start();
    const follower = a.bus.subscribe('/logging/error/*', () => Promise.reject(new Error('no')));
    a.parts.logger.error('first');
    await cluster.pass(100);
    assert.equal(follower.stats.received, 1);
  });

  it('do not affect events with full or malformed headers, or the error for invalid options', async () => {
    const { a } = await start();
    await follow('/trace/**');
    const seen = await follow(report);
    const full = { big: 'x'.repeat(8180) };
    a.bus.publish(report, 1, { headers: full });
    a.bus.publish(report, 2, { headers: { traceparent: 'x' } });
    a.bus.publish(report, 3, {
      headers: { traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`, 'trace-topic': '//*' },
    });
    assert.throws(() => a.bus.publish(report, 4, { ttlMs: -1 }), { code: 'invalid-options' });
    await cluster.pass(100);
    assert.deepEqual(
      seen.map(({ value }) => value),
      [1, 2, 3],
    );
    assert.deepEqual(seen[0]?.headers, full);
  });

  it('continue the span of a program in its OpenTelemetry SDK', async () => {
    const exporter = new InMemorySpanExporter();
    new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
    try {
      const { a, b } = await start({ telemetry: { sdk: true } });
      await cluster.settle(b.bus.subscribe(report, () => b.bus.request('/nobody', 1)).ready({ scope: 'cluster' }));
      trace.getTracer('program').startActiveSpan('order', (span) => {
        a.bus.publish(report, 1);
        span.end();
      });
      await cluster.pass(100);
      const [publish, order, request, process] = exporter.getFinishedSpans();
      assert.deepEqual(
        [publish, process, request].map((span) => span?.parentSpanContext?.spanId),
        [order, publish, process].map((span) => span?.spanContext().spanId),
      );
      assert.deepEqual(
        [request?.status.code, request?.attributes['error.type']],
        [SpanStatusCode.ERROR, 'no-responders'],
      );
      assert.deepEqual(
        [process?.attributes['device.id'], process?.attributes['messaging.operation.type']],
        ['b1', 'process'],
      );
    } finally {
      for (const part of [trace, context, propagation]) part.disable();
    }
  });
});

async function start(options: NodeOptions = {}): Promise<Record<'a' | 'b', ReturnType<SimCluster['node']>>> {
  cluster = new SimCluster(1, ['a', 'b', 'c']);
  await cluster.startAll(options);
  return { a: cluster.node('a'), b: cluster.node('b') };
}

async function follow(...patterns: string[]): Promise<BusEvent[]> {
  const events: BusEvent[] = [];
  cluster.node('c').bus.subscribe(patterns, (event) => events.push(event));
  await cluster.pass(500);
  return events;
}

function fieldOf(events: readonly BusEvent[], name: string): unknown[] {
  return events.map(({ value }) => readField(value, name));
}

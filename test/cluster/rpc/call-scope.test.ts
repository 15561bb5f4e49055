import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { context, type Context, propagation, ROOT_CONTEXT, type TextMapPropagator } from '@opentelemetry/api';
import { CallScope } from '../../../src/cluster/rpc/call-scope.ts';
import type { CallContext } from '../../../src/cluster/rpc/service-types.ts';

describe('call scope', () => {
  const traceKey = Symbol('trace');

  afterEach(() => {
    context.disable();
    propagation.disable();
    // The rest of a registration would look like an SDK.
    Reflect.deleteProperty(globalThis, Symbol.for('opentelemetry.js.api.1'));
  });

  it('gives a handler its call and the stores of its caller, and leaves no call behind', async () => {
    const scope = new CallScope({ tracing: false, inheritance: true }, { reading: 0 });
    const [call, users] = [{ ...callOf({}), service: 'mail' }, new AsyncLocalStorage<string>()];
    const handler = async (): Promise<unknown> => {
      await Promise.resolve();
      return [scope.current() === call, users.getStore()];
    };
    const seen = users.run('ann', () => {
      const result = scope.run(call, handler, undefined);
      assert.throws(() => scope.run(call, () => assert.fail('a bug'), undefined), /a bug/);
      assert.equal(scope.current(), undefined);
      return result;
    });
    assert.deepEqual(await seen, [true, 'ann']);
    users.disable();
  });

  it('adds nothing when no SDK is registered', () => {
    const scope = scopeOf();
    const headers = { tenant: 'a' };
    assert.equal(scope.addTraceHeaders(headers), headers);
  });

  it('propagates the active trace to the remote handler', () => {
    register();
    const scope = scopeOf();
    const headers = context.with(ROOT_CONTEXT.setValue(traceKey, '00-abc-def-01'), () =>
      scope.addTraceHeaders({ tenant: 'a' }),
    );
    assert.deepEqual(headers, { tenant: 'a', traceparent: '00-abc-def-01' });
    const seen = scope.run(callOf(headers), () => context.active().getValue(traceKey), undefined);
    assert.equal(seen, '00-abc-def-01');
  });

  it('reads the trace of a propagator with its own header names', () => {
    register();
    propagation.disable();
    propagation.setGlobalPropagator({
      inject: () => undefined,
      extract: (outer, carrier: Readonly<Record<string, string>>) => outer.setValue(traceKey, carrier['uber-trace-id']),
      fields: () => ['uber-trace-id'],
    });
    const read = scopeOf().run(
      callOf({ 'uber-trace-id': '7:1' }),
      () => context.active().getValue(traceKey),
      undefined,
    );
    assert.equal(read, '7:1');
  });

  it('traces from the first call on when an SDK registers later', () => {
    const scope = scopeOf();
    assert.equal(scope.addTraceHeaders(undefined), undefined);
    register();
    const sent = context.with(ROOT_CONTEXT.setValue(traceKey, '00-abc-def-01'), () => scope.addTraceHeaders(undefined));
    assert.deepEqual(sent, { traceparent: '00-abc-def-01' });
  });

  it('checks for an SDK once per clock reading', () => {
    const turn = { reading: 7 };
    const scope = new CallScope({ tracing: true, inheritance: 'lazy' }, turn);
    const inject = (): unknown =>
      context.with(ROOT_CONTEXT.setValue(traceKey, 'x'), () => scope.addTraceHeaders(undefined));
    assert.equal(inject(), undefined);
    register();
    assert.equal(inject(), undefined, 'the same reading');
    turn.reading = 8;
    assert.deepEqual(inject(), { traceparent: 'x' });
    turn.reading = 7;
    assert.deepEqual(inject(), { traceparent: 'x' }, 'found once, it stays');
  });

  it('leaves headers alone when tracing is off', () => {
    register();
    const scope = scopeOf(false);
    const sent = context.with(ROOT_CONTEXT.setValue(traceKey, '00-abc-def-01'), () => scope.addTraceHeaders(undefined));
    assert.equal(sent, undefined);
  });

  /** Does what an SDK does: it registers how a context is stored and how it is written into headers. */
  function register(): void {
    let active = ROOT_CONTEXT;
    context.setGlobalContextManager({
      active: () => active,
      with(given, work, self, ...args) {
        const outer = active;
        active = given;
        try {
          return work.call(self as never, ...args);
        } finally {
          active = outer;
        }
      },
      bind: (_given, target) => target,
      enable() {
        return this;
      },
      disable() {
        return this;
      },
    });
    const propagator: TextMapPropagator = {
      inject: (given, carrier, setter) => setter.set(carrier, 'traceparent', String(given.getValue(traceKey))),
      extract: (given: Context, carrier, getter) => given.setValue(traceKey, getter.get(carrier, 'traceparent')),
      fields: () => ['traceparent'],
    };
    propagation.setGlobalPropagator(propagator);
  }
});

function scopeOf(tracing = true): CallScope {
  return new CallScope({ tracing, inheritance: 'lazy' }, { reading: 0 });
}

function callOf(headers: Readonly<Record<string, string>>): CallContext {
  return { headers } as CallContext;
}

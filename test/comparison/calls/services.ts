/** Serves generated calls, and makes them with a typed client. */
import assert from 'node:assert/strict';
import { defer, type Observable } from 'rxjs';
import { withoutUndefined } from '../../../src/base/option-checks.ts';
import type { CallContext } from '../../../src/cluster/rpc/service-types.ts';
import { call, ClusterError, defineError, defineService, notExecuted, stream } from '../../../src/index.ts';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import type { GeneratedCall, Way } from './draw-calls.ts';
import { describeValue } from './values.ts';

/** The node that serves a call, the other node, and where the handlers record what they see. */
export interface Stage {
  readonly server: ClusterNode;
  readonly other: ClusterNode;
  readonly record: (what: string, value: unknown) => void;
}

const soldOut = defineError<{ left: number }>('sold-out');
const gone = defineError<{ since: string }>('gone', { status: 404 });

const servedVersions: Readonly<Record<GeneratedCall['target'], readonly string[]>> = {
  served: ['1.1.0'],
  'no method': ['1.1.0'],
  'no service': [],
  'older version': ['1.0.0'],
  'newer version': ['1.2.0'],
  'both versions': ['1.0.0', '1.1.0'],
  'other major': ['2.0.0'],
};

function toMethodOptions({ input, output, isIdempotent }: GeneratedCall) {
  return withoutUndefined({ input: input.schema, output: output.schema, idempotent: isIdempotent });
}

function toUnaryContract(generated: GeneratedCall, version: string) {
  return defineService(generated.name, { version, methods: { run: call(toMethodOptions(generated)) } });
}

function toStreamContract(generated: GeneratedCall, version: string) {
  return defineService(generated.name, { version, methods: { run: stream(toMethodOptions(generated)) } });
}

/** The stage of a nested call, which the handler on `stage.server` makes. */
function toInnerStage(stage: Stage, { way }: GeneratedCall): Stage {
  const [server, other] = way.caller === 'local' ? [stage.server, stage.other] : [stage.other, stage.server];
  return { server, other, record: (what, value) => stage.record(`inner ${what}`, value) };
}

/** Registers the services of a call and of the calls inside it. A streaming method has one item. */
export function serve(stage: Stage, generated: GeneratedCall, kind: Way['kind']): void {
  const { nested, target, style, name } = generated;
  if (nested !== undefined) serve(toInnerStage(stage, nested), nested, nested.way.kind);
  const { rpc } = stage.server;
  for (const version of servedVersions[target]) {
    const handle = (input: unknown, context: CallContext): unknown => {
      stage.record('input', describeValue(input));
      stage.record('handler', { version, depth: context.depth, meta: stage.server.context.current()?.meta });
      stage.record('seconds left', String(Math.round(context.remainingMs() / 1000)));
      return finish(stage, generated, context);
    };
    const observe = (input: unknown, context: CallContext): Observable<unknown> =>
      defer(async () => handle(input, context));
    if (target === 'no method') {
      rpc.register(defineService(name, { version, methods: { other: call<unknown, unknown>() } }), { other: handle });
    } else if (kind === 'unary') {
      const run = { synchronous: handle, asynchronous: toAsynchronous(handle), Observable: observe }[style];
      rpc.register(toUnaryContract(generated, version), { run }, { id: version });
    } else {
      const run = { synchronous: toList(handle), asynchronous: toGenerator(handle), Observable: observe }[style];
      rpc.register(toStreamContract(generated, version), { run }, { id: version });
    }
  }
}

type Handler<Result = unknown> = (input: unknown, context: CallContext) => Result;

function toAsynchronous(handle: Handler): Handler {
  return async (input, context) => handle(await Promise.resolve(input), context);
}

function toList(handle: Handler): Handler<unknown[] | Promise<unknown[]>> {
  return (input, context) => {
    const result = handle(input, context);
    return result instanceof Promise ? result.then((item) => [item]) : [result];
  };
}

function toGenerator(handle: Handler): Handler<AsyncIterable<unknown>> {
  return async function* generate(input, context) {
    yield await handle(input, context);
  };
}

function finish(stage: Stage, generated: GeneratedCall, context: CallContext): unknown {
  const { nested, output } = generated;
  if (nested === undefined) return endings[generated.ending](generated, context, stage);
  const inner = toInnerStage(stage, nested);
  return callTyped(stage.server, nested, nested.way.kind).then((result) => {
    inner.record('result', describeValue(result));
    return output.value;
  });
}

type Ending = (generated: GeneratedCall, context: CallContext, stage: Stage) => unknown;

const endings: Readonly<Record<GeneratedCall['ending'], Ending>> = {
  responds: ({ output }) => output.value,
  'declared error': ({ isIdempotent }) => {
    throw isIdempotent ? gone.create({ since: 'May' }, 'no longer made') : soldOut.create({ left: 2 });
  },
  ClusterError: () => {
    throw new ClusterError('invalid-value', 'no such colour', { details: { at: new Date(0), known: ['red'] } });
  },
  unavailable: () => {
    throw new ClusterError('unavailable', 'the database is down');
  },
  'not executed': () => {
    throw notExecuted(new ClusterError('unavailable', 'the ledger restarts'));
  },
  bug: () => {
    throw new TypeError('a bug', { cause: new Error('its cause') });
  },
  'refused connection': () => Promise.reject(new AggregateError([new Error('on ::1'), new Error('on 127.0.0.1')])),
  'thrown string': () => Promise.reject('a string'),
  hangs: (_generated, { signal }, { record }) =>
    new Promise((_resolve, reject) => {
      signal.addEventListener('abort', () => {
        record('abort', true);
        reject(signal.reason);
      });
    }),
};

/** Makes a call with version 1.1.0 of its contract. Of a stream, it returns the only item. */
export function callTyped(node: ClusterNode, generated: GeneratedCall, kind: Way['kind']): Promise<unknown> {
  const { input, tenant, timeoutMs, name } = generated;
  const inContext = <Result>(work: () => Result): Result =>
    node.context.run({ meta: tenant === undefined ? {} : { [`tenant of ${name}`]: tenant } }, work);
  const options = withoutUndefined({ timeoutMs });
  if (kind === 'unary') {
    return inContext(() => node.rpc.client(toUnaryContract(generated, '1.1.0')).run(input.value, options));
  }
  // The stream is read outside the context in which it was called.
  return readOnlyItem(inContext(() => node.rpc.client(toStreamContract(generated, '1.1.0')).run(input.value, options)));
}

async function readOnlyItem(source: AsyncIterable<unknown>): Promise<unknown> {
  const items = [];
  for await (const item of source) items.push(item);
  assert.equal(items.length, 1);
  return items[0];
}

import { inspect } from 'node:util';
import { ClusterError, mayHaveRun, readField } from '../../../src/base/errors.ts';
import { errorToStatus } from '../../../src/base/http-status.ts';
import { createLogger } from '../../../src/base/logger.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { openConsole } from '../../../src/console/open-console.ts';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import type { Plan } from '../compare.ts';
import { type Observations, toText } from '../observations.ts';
import type { GeneratedCall, Way } from './draw-calls.ts';
import { callOverHttp, callOverRsocket, connectRsocketClient } from './external-clients.ts';
import { callTyped, serve } from './services.ts';
import { describeValue } from './values.ts';
import { everybody } from '../../console/everybody.ts';

export interface CallsSide extends Plan {
  readonly seed: number;
  readonly workloads: readonly GeneratedCall[];
  /** If true, each call is a unary call from the other node. Otherwise it takes its own way. */
  readonly isReference: boolean;
}

const referenceWay: Way = { caller: 'remote', kind: 'unary' };

/** Time after each call. It lets handlers end, and keeps a node below its limit of logged stacks per minute. */
const pauseMs = 2000;

/**
 * Makes the calls one after the other, on two nodes. An observation has a key like `s7 local stream, with a timeout:
 * result`, which names the way of the call on the second side, so that masks can select by it.
 */
export async function runCalls(side: CallsSide): Promise<Observations> {
  const observations = new Map<string, unknown[]>();
  const sim = new SimCluster(side.seed, ['server', 'other']);
  const record = (key: string, value: unknown): void => {
    observations.set(key, [...(observations.get(key) ?? []), JSON.parse(toText(value))]);
  };
  try {
    await sim.settle(makeCalls(sim, side, record), 3_600_000);
  } catch (error) {
    record('failure', inspect(error));
  }
  return observations;
}

async function makeCalls(
  sim: SimCluster,
  { seed, workloads, isReference }: CallsSide,
  record: (key: string, value: unknown) => void,
): Promise<void> {
  const lines: unknown[] = [];
  const checkValues = seed % 2 === 0;
  const options: NodeOptions = {
    logger: createLogger((level, text, { service, method, error }) => {
      // Health checks run on their own schedule, so their lines belong to no call.
      if (level === 'debug' || text.startsWith('the health check')) return;
      lines.push({ level, text, service, method, code: readField(error, 'code') });
    }),
    middleware: [({ kind }, next) => (kind === 'call' ? next({ meta: { checked: 'yes' } }) : next())],
    accounts: { billing: { key: 'the key of the account', call: ['*'] } },
    authenticate: async () => ({ account: 'billing' }),
    // The handlers create their clients late, which the default does not cover.
    rpc: { inheritance: true },
    checkValues,
  };
  const [server, other] = [await sim.start('server', options), await sim.start('other', options)];
  const [atServer, atOther] = [await connect(sim, server), await connect(sim, other)];
  const callers: Readonly<Record<Way['caller'], (generated: GeneratedCall, kind: Way['kind']) => Promise<unknown>>> = {
    local: (generated, kind) => callTyped(server, generated, kind),
    remote: (generated, kind) => callTyped(other, generated, kind),
    HTTP: atServer.http,
    'forwarded HTTP': atOther.http,
    RSocket: atServer.rsocket,
    'forwarded RSocket': atOther.rsocket,
  };
  const toRecord = (generated: GeneratedCall) => (what: string, value: unknown) =>
    record(`${toTitle(generated, checkValues)}: ${what}`, value);
  for (const generated of workloads) {
    serve({ server, other, record: toRecord(generated) }, generated, (isReference ? referenceWay : generated.way).kind);
  }
  await sleep(sim.simulator, 5000);
  lines.length = 0;
  for (const generated of workloads) {
    const { caller, kind } = isReference ? referenceWay : generated.way;
    await callers[caller](generated, kind).then(
      (value) => toRecord(generated)('result', describeValue(value)),
      (error: unknown) => toRecord(generated)('error', describeError(error, generated)),
    );
    await sleep(sim.simulator, pauseMs);
    toRecord(generated)('log', { lines: lines.splice(0).toSorted((a, b) => toText(a).localeCompare(toText(b))) });
  }
}

async function connect(sim: SimCluster, node: ClusterNode) {
  await node.startup.whenReady();
  const [{ app }, link] = [await openConsole(node, everybody), await connectRsocketClient(sim, node.name)];
  return {
    http: (generated: GeneratedCall) => callOverHttp(app, generated),
    rsocket: (generated: GeneratedCall) => callOverRsocket(sim.simulator, link, generated),
  };
}

function toTitle(
  { name, way, target, input, output, timeoutMs, ending, nested }: GeneratedCall,
  checkValues: boolean,
): string {
  const isByReference = (way.caller === 'local' || way.caller === 'HTTP') && !checkValues;
  return [
    `${name} ${way.caller} ${way.kind}`,
    target === 'served' ? (nested === undefined ? ending : 'nested') : target,
    ...(isByReference ? ['by reference'] : []),
    ...(input.isUnsendable || output.isUnsendable ? ['unsendable'] : []),
    ...(timeoutMs === undefined ? ['no timeout'] : []),
  ].join(', ');
}

/** The message counts if a handler or a schema wrote it. Other messages describe the way, and may differ. */
function describeError(error: unknown, { target }: GeneratedCall): unknown {
  if (!(error instanceof ClusterError)) throw error;
  const { code, details, message } = error;
  const isOwnMessage = target !== 'no method' && target !== 'no service' && code !== 'deadline-exceeded';
  return {
    code,
    details,
    status: errorToStatus(error),
    mayHaveRun: mayHaveRun(error),
    message: isOwnMessage ? message.replaceAll(/ \(at \w+\)/g, '') : undefined,
  };
}

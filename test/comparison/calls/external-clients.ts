/** Makes generated calls as a program outside the cluster does, with JSON over HTTP or RSocket. */
import assert from 'node:assert/strict';
import { emptyBytes } from '../../../src/base/bytes.ts';
import { CancelSource } from '../../../src/base/cancel.ts';
import type { Clock } from '../../../src/base/clock.ts';
import { addMarks, readMarks } from '../../../src/base/error-marks.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { errorToStatus } from '../../../src/base/http-status.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { toJson } from '../../../src/base/plain-json.ts';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { endsInTime } from '../../../src/base/time/waiting.ts';
import { bodyToError } from '../../../src/clients/http/console-requests.ts';
import type { Link, StreamSink } from '../../../src/cluster/link/api.ts';
import { GuestLinks } from '../../../src/cluster/link/guest-links.ts';
import { resolveLinkOptions } from '../../../src/cluster/link/link-options.ts';
import { writeCompositeMetadata } from '../../../src/cluster/rpc/composite-metadata.ts';
import { toFailedAttempt } from '../../../src/cluster/rpc/remote-error.ts';
import type { ConsoleApp } from '../../../src/console/console-app.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { NodeSecrets } from '../../../src/io/nodejs/node-secrets.ts';
import type { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { sentToText } from '../../console/sent-text.ts';
import { isObject } from '../observations.ts';
import type { GeneratedCall } from './draw-calls.ts';

/** Where there is a schema, an unset field is written as `null`, as Python and Jackson do. */
function toRequestBody({ input: { value, schema } }: GeneratedCall): Uint8Array {
  if (value === undefined) return emptyBytes;
  const hasUnsetNote = schema !== undefined && isObject(value) && 'note' in value;
  return textToBytes(toJson(hasUnsetNote ? { ...value, note: null } : value));
}

function toError(body: unknown): ClusterError {
  return addMarks(bodyToError(body), readMarks(body));
}

export async function callOverHttp(app: ConsoleApp, generated: GeneratedCall): Promise<unknown> {
  const { name, timeoutMs } = generated;
  const gone = new CancelSource();
  const response = await app.respond({
    method: 'POST',
    path: `/api/services/${name}/run`,
    query: new URLSearchParams(timeoutMs === undefined ? '' : `timeout=${timeoutMs}ms`),
    headers: { host: 'localhost', 'content-type': 'application/json' },
    from: '127.0.0.1',
    isSecure: false,
    body: toRequestBody(generated),
    gone,
  });
  let events = '';
  if ('run' in response) await response.run((sent) => (events += sentToText(sent)) !== '', gone);
  gone.cancel();
  if ('run' in response) return readEvents(events);
  const body = JSON.parse(sentToText(response.body));
  if (response.status === 200) return body;
  // The other ways have no status, so theirs is derived from the error.
  assert.equal(response.status, errorToStatus(toError(body.error)), `the status of ${name}`);
  throw toError(body.error);
}

function readEvents(text: string): unknown {
  const events = [...text.matchAll(/event: (\w+)\ndata: ([^\n]*)/g)];
  const [names, data] = [events.map(([, name]) => name).join(), JSON.parse(events[0]?.[2] ?? 'null')];
  if (names === 'failed') throw toError(data);
  assert.equal(names, 'item,end');
  return data;
}

export async function connectRsocketClient(sim: SimCluster, host: string): Promise<Link> {
  const { clock, connections } = sim.network.machine('clients');
  const parts = { clock, connections, secrets: new NodeSecrets(), logger: silentLogger, metrics: noMetrics };
  const links = new GuestLinks({ ...parts, self: { name: 'client', epoch: 1 } }, resolveLinkOptions());
  return links.linkRsocket(await connections.dial({ host, port: 7700 }, { timeoutMs: 1000 }), host, 'application/json');
}

/** RSocket has no timeouts, so the client cancels the request when its time is over. */
export async function callOverRsocket(clock: Clock, link: Link, generated: GeneratedCall): Promise<unknown> {
  const { name, way, timeoutMs = 60_000 } = generated;
  const request = {
    kind: 'rpc',
    interaction: way.kind === 'unary' ? 'response' : 'stream',
    metadata: writeCompositeMetadata({ tag: `${name}.run`, dataType: undefined, headers: undefined }),
    data: toRequestBody(generated),
    credit: 8,
  } as const;
  const texts: string[] = [];
  let opened: ReturnType<Link['open']> | undefined;
  const ended = new Promise<ClusterError | undefined>((resolve) => {
    const sink: StreamSink = {
      onNext: (payload) => void texts.push(bytesToText(payload.data())),
      onComplete: () => resolve(undefined),
      onFail: (fault) => resolve(toFailedAttempt(fault, link.peer.name).error),
      onCredit: () => undefined,
      onCancel: () => undefined,
    };
    opened = link.open(request, sink);
  });
  assert.ok(typeof opened === 'object');
  if (!(await endsInTime(clock, timeoutMs, ended))) {
    opened.cancel();
    throw new ClusterError('deadline-exceeded', 'the client has given up');
  }
  const error = await ended;
  if (error !== undefined) throw error;
  assert.equal(texts.length, 1);
  return JSON.parse(texts.join() || 'null');
}

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { listEdgePrefixes } from '../../../cluster/access/scope.ts';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import type { CancelToken } from '../../../base/cancel.ts';
import { after, type CancelTimer } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { Listeners, type Unlisten } from '../../../base/listeners.ts';
import { TurnBudget } from '../../../base/time/turn-budget.ts';
import { decodeTextFile } from '../../../config/text-file.ts';
import type { InvokeOptions } from '../../../cluster/rpc/api.ts';
import type { HttpResponse, HttpRequest, Mail, RuleOutput, RuleServices, StepReport } from '../api/rule-services.ts';
import type { SharedMap } from '../../shared/api.ts';
import type { EventStream } from '../../../state/streams/api.ts';
import { sendHttp } from './send-http.ts';
import { sendMail } from './send-mail.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { perNode } from '../../../host/host-of.ts';
import { streams } from '../../../state/streams/feature.ts';
import { bridges } from '../../bridges/feature.ts';
import type { DeviceRef } from '../../devices/api/device.ts';
import { hasDirectory, readCompleteInfo } from '../../devices/api/device-attributes.ts';
import { findName } from '../../devices/api/device-names.ts';
import { devices } from '../../devices/feature.ts';
import { shared as sharedFeature } from '../../shared/feature.ts';
import { isIsolated } from '../../../host/isolated.ts';

/** Returns the services that the actions of all rules on a node share. */
export const actionServicesOf = perNode('actions of rules', (host) => new ActionServices(host));

/** Maximum number of HTTP responses that are read in one event loop turn. Each takes up to 0.4 ms. */
const responsesPerTurn = 32;
/**
 * How long to wait for confirmation after a mail was fully transmitted. The server will probably deliver it, so an
 * earlier timeout causes duplicates (RFC 5321, 4.5.3.2.6).
 */
const mailConfirmMs = 600_000;

function getSecretsDirectory(): string {
  const configured = process.env['SCALEBUS_RULE_SECRETS'] ?? '';
  return configured === '' ? '/run/secrets/rules' : configured;
}

/**
 * Carries out the actions of rules on a real node: service calls, device commands, writes to streams, bridges and
 * shared maps, HTTP requests and mail. A dry run replaces it with an implementation that only records the calls.
 */
class ActionServices implements RuleServices {
  onStep: RuleServices['onStep'];
  readonly #node: FeatureHost;
  readonly #watchers = new Listeners<StepReport>();
  readonly #streams = new Map<string, Promise<EventStream>>();
  readonly #responseBudget: TurnBudget;
  #idCount = 0;

  constructor(node: FeatureHost) {
    this.#node = node;
    this.#responseBudget = new TurnBudget(node.parts.clock, responsesPerTurn);
  }

  watchSteps(watcher: (report: StepReport) => void): Unlisten {
    const unlisten = this.#watchers.add(watcher);
    this.onStep = (report) => this.#watchers.tell(report);
    return () => {
      unlisten();
      if (this.#watchers.size === 0) this.onStep = undefined;
    };
  }

  invoke(service: string, method: string, input: unknown, options?: InvokeOptions): Promise<unknown> {
    // `outsideCalls` keeps an action from inheriting the deadline and headers of the call that published the event.
    return outsideCalls(() => this.#node.rpc.invoke(service, method, input, options));
  }

  command(
    ...[device, name, input, { cancel, ...options }]: Parameters<RuleServices['command']>
  ): ReturnType<RuleServices['command']> {
    const abort = new AbortController();
    const unlisten = cancel.listen(() => abort.abort());
    return outsideCalls(() =>
      this.#node.api(devices).command(device, name, input, { ...options, signal: abort.signal }),
    ).finally(unlisten);
  }

  async locate(device: DeviceRef): ReturnType<NonNullable<RuleServices['locate']>> {
    const name = findName(device);
    if (name === undefined || !hasDirectory(this.#node)) return {};
    return outsideCalls(() => readCompleteInfo(this.#node, name));
  }

  listEdgePrefixes(id: string): readonly string[] {
    return listEdgePrefixes({ edgePrefixes: this.#node.parts.access.edgePrefixes }, `/${id}`);
  }

  async append(name: string, { value, ...options }: RuleOutput): Promise<number> {
    // One handle per stream keeps the events in order.
    const opening = this.#streams.get(name) ?? this.#node.api(streams).open(name);
    this.#streams.set(name, opening);
    try {
      return (await (await opening).append(value, options)).sequence;
    } catch (error) {
      this.#streams.delete(name);
      throw error;
    }
  }

  forward(name: string, { topic, value, ...options }: RuleOutput): Promise<void> {
    return outsideCalls(() => this.#node.api(bridges).send(name, topic, value, options));
  }

  map(name: string): SharedMap {
    return this.#node.api(sharedFeature).map(name);
  }

  fetch(request: HttpRequest, cancel: CancelToken): Promise<HttpResponse> {
    return this.#withTimeout(request.timeoutMs, cancel, (signal) => sendHttp(request, signal, this.#responseBudget));
  }

  sendMail(mail: Mail, cancel: CancelToken): Promise<void> {
    return this.#withTimeout(mail.timeoutMs, cancel, (signal, extend) =>
      sendMail(mail, signal, () => extend(Math.max(mail.timeoutMs, mailConfirmMs))),
    );
  }

  async readSecret(source: 'env' | 'file', name: string): Promise<string> {
    const read = source === 'file' ? decodeTextFile(await readFile(join(getSecretsDirectory(), name))) : undefined;
    const fromFile = read?.kind === 'text' ? read.text : undefined;
    const text = (source === 'env' ? process.env[name] : fromFile)?.trim() ?? '';
    if (text !== '') return text;
    throw new ClusterError('invalid-options', `{ ${source}: ${name} } has no text on node ${this.#node.name}`);
  }

  createId(): string {
    this.#idCount += 1;
    // The epoch is higher after each restart of the node.
    return `${this.#node.name}/${this.#node.epoch}/${this.#idCount}`;
  }

  /** Runs a request to an external server. `extend` restarts its timeout with another duration. */
  #withTimeout<T>(
    timeoutMs: number,
    cancel: CancelToken,
    run: (signal: AbortSignal, extend: (waitMs: number) => void) => Promise<T>,
  ): Promise<T> {
    if (isIsolated(this.#node)) {
      return Promise.reject(new ClusterError('unavailable', 'this node has the option isolated', { ran: false }));
    }
    const { clock } = this.#node.parts;
    const abort = new AbortController();
    return new Promise((resolve, reject) => {
      const end = (error: ClusterError): void => {
        reject(error);
        abort.abort(error);
      };
      const wait = (waitMs: number): CancelTimer =>
        clock.setTimer(after(clock.now(), waitMs), () => {
          end(new ClusterError('deadline-exceeded', `the server did not answer within ${waitMs} ms`));
        });
      let cancelTimer: CancelTimer | undefined = wait(timeoutMs);
      const extend = (waitMs: number): void => {
        cancelTimer?.();
        cancelTimer &&= wait(waitMs);
      };
      const stopTimer = (): void => {
        cancelTimer?.();
        cancelTimer = undefined;
      };
      const unlisten = cancel.listen(() => end(new ClusterError('cancelled', 'the rule has stopped')));
      run(abort.signal, extend).finally(stopTimer).finally(unlisten).then(resolve, reject);
    });
  }
}

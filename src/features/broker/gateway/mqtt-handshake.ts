import { CancelSource } from '../../../base/cancel.js';
import { after, type CancelTimer, type Clock } from '../../../base/clock.js';
import type { LimitedLog } from '../../../base/limited-log.js';
import type { PeerCertificate } from '../../../io/transport/connections.js';
import type { DeviceClient } from '../../devices/api/device.js';
import type { SessionGrant, SessionOwner, SessionRefusal, SessionRequest } from '../../devices/api/session-owner.js';
import type { ChannelOwner, MqttChannel } from './mqtt-channel.js';
import { type ConnectRequest, judgeConnect } from './mqtt-connect.js';
import { type MqttCounters, reportConnectTimeout } from './mqtt-counters.js';
import type { MqttVersion } from './mqtt-packets.js';
import { isPassing, type MqttReason, reasonCodes } from './mqtt-reasons.js';
import type { FrameAnswer } from '../../../io/mqtt/machine/packet-framer.js';
import { whenOverdue } from '../../../base/time/when-overdue.js';
import { writeConnack } from '../../../io/mqtt/machine/write-packet.js';
import { withoutUndefined } from '../../../base/option-checks.js';

/** What the first phase of a connection needs. */
export interface HandshakeDeps {
  readonly channel: MqttChannel;
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly counters: MqttCounters;
  readonly log: LimitedLog;
  readonly remote: string;
  readonly certificate: PeerCertificate | undefined;
  readonly owner: SessionOwner;
  /** Sends CONNACK and gives the channel to a new client. */
  readonly admit: (request: ConnectRequest, grant: SessionGrant) => DeviceClient;
  /** Called once, when the client is admitted or has gone. */
  readonly onDone: () => void;
}

/**
 * A connection until its CONNACK. The first packet must be a CONNECT and come in time; then the owner decides. Whatever the client sends after its
 * CONNECT is not read before the decision.
 */
export class MqttHandshake implements ChannelOwner {
  readonly #deps: HandshakeDeps;
  readonly #cancel = new CancelSource();
  readonly #cancelTimer: CancelTimer;
  #isDone = false;

  constructor(deps: HandshakeDeps) {
    this.#deps = deps;
    const { clock, timeoutMs } = deps;
    this.#cancelTimer = whenOverdue(clock, after(clock.now(), timeoutMs), () => this.#onTimeout());
  }

  isGreeting(byte: number): boolean {
    return byte === connectHead;
  }

  onFrame(bytes: Uint8Array): FrameAnswer {
    const verdict = judgeConnect(bytes);
    if (verdict.kind === 'request') return this.#ask(verdict.request);
    if (verdict.kind === 'malformed') this.onGarbage('malformed');
    else this.#refuse(verdict.version, verdict.reason, '');
    return 'stop';
  }

  onGarbage(fault: 'malformed' | 'too-large'): void {
    if (this.#isDone) return;
    const { counters, channel, remote, log } = this.#deps;
    if (fault === 'malformed') counters.malformed += 1;
    else counters.tooLarge += 1;
    const reason =
      fault === 'malformed' ? 'its bytes are not MQTT; check protocol and TLS' : 'its CONNECT is too large';
    log.warn('an MQTT connection was closed', { remote, reason });
    this.#finish();
    channel.destroy();
  }

  onSilence(): void {
    // The timer of this class limits the whole phase, so the channel does not watch the client yet.
  }

  onClosed(): void {
    this.#finish();
  }

  #ask(request: ConnectRequest): FrameAnswer {
    const { owner, log, remote } = this.#deps;
    try {
      owner.onConnect(this.#createRequest(request));
    } catch (error) {
      log.error('the owner of MQTT sessions failed', { clientId: request.clientId, remote, error });
      this.#refuse(request.version, 'unavailable', request.clientId);
    }
    if (!this.#isDone) return 'wait';
    return this.#deps.channel.closed ? 'stop' : 'more';
  }

  #createRequest(request: ConnectRequest): SessionRequest {
    const { remote, certificate } = this.#deps;
    const { version, clientId, user, password, cleanStart, sessionExpiryMs, will } = request;
    return {
      version,
      clientId,
      user,
      password,
      cleanStart,
      sessionExpiryMs,
      will,
      remote,
      certificate,
      cancel: this.#cancel,
      accept: (grant) => this.#accept(request, grant),
      refuse: (refusal) => this.#refuse(version, refusal.reason, clientId, refusal),
    };
  }

  #accept(request: ConnectRequest, grant: SessionGrant): DeviceClient | undefined {
    const { channel, admit } = this.#deps;
    if (this.#isDone || channel.closed) return undefined;
    this.#isDone = true;
    this.#cancelTimer();
    const client = admit(request, grant);
    void this.#continue();
    return client;
  }

  /** Reads the next packets, and lets the next connection begin, once the caller of `accept` has set the handlers of the client. */
  async #continue(): Promise<void> {
    await Promise.resolve();
    this.#deps.channel.proceed();
    this.#deps.onDone();
  }

  #refuse(version: MqttVersion, reason: MqttReason, clientId: string, refusal?: SessionRefusal): void {
    if (this.#isDone) return;
    const { channel, counters, log, remote } = this.#deps;
    this.#finish();
    if (isPassing(reasonCodes[reason])) {
      counters.postponed += 1;
      log.warn('an MQTT client cannot be admitted now; it must connect again', { clientId, remote, reason });
      channel.end();
      return;
    }
    counters.refused += 1;
    log.warn('an MQTT client was refused', { clientId, remote, reason });
    const properties = withoutUndefined({ serverReference: refusal?.serverReference });
    const connack = writeConnack(version, { sessionPresent: false, code: reasonCodes[reason], properties });
    if (connack !== undefined) channel.send(connack);
    channel.end();
  }

  #onTimeout(): void {
    if (this.#isDone) return;
    reportConnectTimeout(this.#deps);
    this.#finish();
    this.#deps.channel.destroy();
  }

  #finish(): void {
    if (this.#isDone) return;
    this.#isDone = true;
    this.#cancelTimer();
    this.#cancel.cancel();
    this.#deps.onDone();
  }
}

/** The first byte of a CONNECT: type 1, no flags (MQTT 3.1.1 and 5, 2.1). */
const connectHead = 0x10;

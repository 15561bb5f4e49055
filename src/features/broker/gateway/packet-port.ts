import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import type { LimitedLog } from '../../../base/limited-log.ts';
import type { PeerCertificate } from '../../../io/transport/connections.ts';
import type { PacketConnection, PacketHandlers, PacketLimits, PacketOwner } from '../../../io/mqtt/packet-owner.ts';
import type { ChannelOwner, MqttChannel } from './mqtt-channel.ts';
import { type MqttCounters, reportConnectTimeout } from './mqtt-counters.ts';
import type { FrameAction } from '../../../io/mqtt/machine/packet-framer.ts';
import { whenOverdue } from '../../../base/time/when-overdue.ts';

export interface PacketPortDeps {
  readonly channel: MqttChannel;
  readonly clock: Clock;
  readonly counters: MqttCounters;
  readonly log: LimitedLog;
  readonly remote: string;
  readonly certificate: PeerCertificate | undefined;
  readonly scheme: string;
  readonly owner: PacketOwner;
  /** Time within which the client must be admitted. */
  readonly timeoutMs: number;
  /** Largest packet of an admitted client. */
  readonly packetBytesMax: number;
  readonly bufferedBytesMax: number;
  /** Called once, when the client is admitted or has disconnected. */
  readonly onHandshakeEnded: () => void;
}

/**
 * One client's connection as the _owner_ of an MQTT listener, the broker, sees it. The
 * port sits on an `MqttChannel`, which frames the bytes. It passes the first packet to the owner's `onConnect`, and
 * later ones to the handlers that the owner supplies. It closes the connection unless the owner admits the client
 * within the connect timeout.
 */
export class PacketPort implements PacketConnection, ChannelOwner {
  readonly remote: string;
  readonly certificate: PeerCertificate | undefined;
  readonly #deps: PacketPortDeps;
  #handlers: PacketHandlers | undefined;
  #cancelTimer: CancelTimer | undefined;
  #isConnecting = true;
  /** True if `admit` has counted the client, so that the close must undo that. */
  #isCounted = false;
  /** Set by `proceed`. If that happens inside `onConnect`, reading continues without a pause. */
  #mayProceed = false;

  constructor(deps: PacketPortDeps) {
    this.#deps = deps;
    this.remote = deps.remote;
    this.certificate = deps.certificate;
    const { clock, timeoutMs } = deps;
    this.#cancelTimer = whenOverdue(clock, after(clock.now(), timeoutMs), () => this.#onTimeout());
  }

  get scheme(): string {
    return this.#deps.scheme;
  }

  get closed(): boolean {
    return this.#deps.channel.closed;
  }

  get isFull(): boolean {
    const { channel, bufferedBytesMax } = this.#deps;
    return channel.holdsMoreThan(bufferedBytesMax);
  }

  get hasBacklog(): boolean {
    return this.#deps.channel.hasBacklog;
  }

  get wasClosedByPeer(): boolean {
    return this.#deps.channel.wasClosedByPeer;
  }

  admit({ idleTimeoutMs, skipsOversized }: PacketLimits): void {
    if (!this.#isConnecting || this.closed) return;
    const { channel, packetBytesMax } = this.#deps;
    channel.admit(packetBytesMax, skipsOversized);
    channel.setSilenceTimeout(idleTimeoutMs);
    this.#isCounted = true;
    this.#deps.counters.clients += 1;
    this.#endHandshake();
  }

  /** Ends the CONNECT phase, so that the next queued connection can start. Idempotent. */
  #endHandshake(): void {
    if (!this.#isConnecting) return;
    this.#isConnecting = false;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#deps.onHandshakeEnded();
  }

  proceed(): void {
    this.#mayProceed = true;
    this.#deps.channel.proceed();
  }

  suspendIdleTimeout(isSuspended: boolean): void {
    this.#deps.channel.suspendSilenceTimeout(isSuspended);
  }

  send(packet: Uint8Array): void {
    this.#deps.channel.send(packet);
  }

  dropBacklog(): void {
    this.#deps.channel.dropBacklog();
  }

  end(): void {
    this.#deps.channel.end();
  }

  destroy(): void {
    this.#deps.channel.destroy();
  }

  /** Checks the first byte of the connection, so that other protocols are rejected before anything is buffered. */
  isValidFirstByte(byte: number): boolean {
    return byte === connectHead;
  }

  onFrame(bytes: Uint8Array): FrameAction {
    if (this.#handlers !== undefined) return this.#handlers.onPacket(bytes);
    this.#handlers = this.#deps.owner.onConnect(bytes, this);
    return this.#mayProceed ? 'more' : 'wait';
  }

  onLarge(start: Uint8Array): FrameAction {
    return this.#handlers?.onLarge(start) ?? 'stop';
  }

  /** Called if the bytes are not an MQTT packet, or the packet is too large. */
  onInvalidPacket(error: 'malformed' | 'too-large'): void {
    const { counters, channel, log, remote } = this.#deps;
    if (error === 'malformed') counters.malformed += 1;
    else counters.tooLarge += 1;
    if (this.#handlers !== undefined) {
      this.#handlers.onFramingError(error);
      return;
    }
    const reason =
      error === 'malformed' ? 'its bytes are not MQTT; check protocol and TLS' : 'its CONNECT is too large';
    log.warn('an MQTT connection was closed', { remote, reason });
    channel.destroy();
  }

  onSilence(): void {
    this.#deps.counters.keepAliveTimeouts += 1;
    this.#handlers?.onIdleTimeout();
  }

  onDrain(): void {
    this.#handlers?.onDrain();
  }

  onHangUp(): void {
    this.#handlers?.onHangUp?.();
  }

  onDropped(): void {
    this.#handlers?.onDropped?.();
  }

  onClosed(): void {
    if (this.#isCounted) this.#deps.counters.clients -= 1;
    this.#endHandshake();
    this.#handlers?.onClosed();
  }

  #onTimeout(): void {
    if (!this.#isConnecting) return;
    reportConnectTimeout(this.#deps);
    // Handlers exist only after a CONNECT, so the peer is a real client. Close in an orderly way: the client library
    // MQTT.js then retries, whereas its `connectAsync` fails after a reset.
    if (this.#handlers === undefined) this.#deps.channel.destroy();
    else this.#deps.channel.end();
  }
}

/** The first byte of a CONNECT: type 1, no flags (MQTT 3.1.1 and 5, 2.1). */
const connectHead = 0x10;

import { bytesToBase64 } from '../../../../base/base64.js';
import { ClusterError } from '../../../../base/errors.js';
import { textToBytes } from '../../../../base/text.js';
import type { PeerCertificate } from '../../../../io/transport/connections.js';
import type {
  ClientEnd,
  DeviceClient,
  DeviceClientHandlers,
  MessageOutcome,
  TransportMessage,
} from '../../api/device.js';
import { ByteWindow } from '../framing/byte-window.js';
import { lineToMessage, messageToLine, noHeaders } from '../framing/topic-line.js';
import { type Accept, admitAll, type ComponentContext, isAccepted } from './component-context.js';
import { IdleTimer } from './idle-timer.js';
import type { Stranger } from '../../../../io/transport/stranger-limit.js';

/** What carries whole frames to and from one peer. */
export interface FrameWire {
  readonly remote: string;
  readonly user?: string | undefined;
  /** Leaves when the hook has admitted the client, or when its first message is accepted. */
  readonly stranger?: Stranger | undefined;
  /** A frame cannot have all bytes, so the parts of files are sent in Base64. */
  readonly hasDelimiter?: boolean;
  /** Throws as `DeviceClient.send` rejects. */
  write(frame: Uint8Array): void;
  /** Slows the sender down. A wire without a connection cannot. */
  readonly setReading?: (isReading: boolean) => void;
  /** Called once. */
  close(end: ClientEnd): void;
}

/** A client of TCP, WebSocket or UDP. It hands one frame at a time to the gateway; the others wait in order. */
export class FrameClient implements DeviceClient {
  readonly clientId: string;
  readonly remote: string;
  user: string | undefined;
  readonly takesOver = true;
  readonly onlineForMs: number | undefined;
  allows: DeviceClient['allows'] = admitAll.allows;
  pass: DeviceClient['pass'];
  readonly #context: ComponentContext;
  readonly #wire: FrameWire;
  readonly #idle: IdleTimer;
  /** Frames behind their lengths, so that many small ones cost no more than their bytes. */
  readonly #backlog = new ByteWindow();
  #backlogCount = 0;
  #handlers: DeviceClientHandlers | undefined;
  #isBusy = true;
  #isReading = true;
  #isKnown = false;
  #isFresh = false;
  #isClosed = false;
  /** The wire has ended, but frames still wait. */
  #end: ClientEnd | undefined;

  constructor(context: ComponentContext, wire: FrameWire) {
    this.#context = context;
    this.#wire = wire;
    this.clientId = wire.user ?? wire.remote;
    this.remote = wire.remote;
    this.user = wire.user;
    this.onlineForMs = wire.setReading === undefined ? context.settings.onlineForMs : undefined;
    this.#idle = new IdleTimer(context.clock, () => this.#onIdle());
    this.#idle.allow(context.settings.firstMessageMs);
  }

  /** Asks the hook, if there is one, and opens the client. */
  async admit(accept: Accept, certificate?: PeerCertificate): Promise<void> {
    if (this.#context.settings.authenticate === undefined) return this.open(accept);
    const { clientId, remote, user } = this;
    const admission = await this.#context.admit({ clientId, remote, user, password: undefined, certificate });
    if (admission.kind === 'refused') return this.close('not-authorized');
    this.allows = admission.allows;
    this.user = admission.user ?? user;
    return this.open(accept);
  }

  open(accept: Accept): void {
    if (this.#isClosed) return;
    if (this.#context.settings.authenticate !== undefined) this.#wire.stranger?.leave();
    this.#context.counters.clients += 1;
    this.#context.counters.accepted += 1;
    accept(this);
    this.#isBusy = false;
    this.proceed();
  }

  /** For a device that is known by its address: it takes commands before it has sent anything. */
  subscribe(filter: string): void {
    this.#isKnown ||= this.#handlers?.onSubscribe(filter) === 'granted';
    this.onAlive();
  }

  listen(handlers: DeviceClientHandlers): void {
    this.#handlers = handlers;
  }

  async send(message: TransportMessage): Promise<void> {
    if (this.#isClosed || this.#end !== undefined) {
      throw new ClusterError('unavailable', `${this.remote} has disconnected`);
    }
    const isEncoded = message.isBytes === true && this.#wire.hasDelimiter === true;
    const sent = isEncoded ? { ...message, payload: textToBytes(bytesToBase64(message.payload)) } : message;
    this.#wire.write(this.#context.settings.hasTopics ? messageToLine(sent) : sent.payload);
    this.#context.counters.sent += 1;
  }

  close(end: ClientEnd): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#idle.stop();
    this.#context.reportDrop(this.remote, `its connection has ended: ${end}`, this.#backlogCount);
    this.#backlog.drop(this.#backlog.length);
    this.#wire.close(end);
    if (this.#handlers === undefined) return;
    this.#context.counters.clients -= 1;
    this.#handlers.onClosed(end);
  }

  /** The frame is valid during the call. `proceed` follows the last frame that arrived together with it. */
  readonly onFrame = (frame: Uint8Array): void => {
    const { counters, settings } = this.#context;
    counters.received += 1;
    const isFull = this.#backlog.length > settings.bufferedBytesMax && this.#wire.setReading === undefined;
    if (this.#isClosed) this.#context.reportDrop(this.remote, 'its connection has ended');
    else if (isFull) this.#context.reportDrop(this.remote, 'more than bufferedMax bytes wait');
    else if (!this.#isBusy && !settings.paused && this.#backlogCount === 0) this.#deliver(frame);
    else {
      this.#backlog.add(new Uint8Array(Uint32Array.of(frame.length).buffer));
      this.#backlog.add(frame);
      this.#backlogCount += 1;
    }
  };

  /** A sign of life that is no message. It does not replace the first message. */
  onAlive(): void {
    if (this.#isKnown) this.#idle.allow(this.#context.settings.idleMs);
  }

  /** No more frames come. A device may send and close at once, so those that wait are still handled. */
  onEnd(end: ClientEnd): void {
    this.#end ??= end;
    this.proceed();
  }

  /** Handles the frames that wait, as far as that is possible now. */
  proceed(): void {
    const { paused, bufferedBytesMax, idleMs } = this.#context.settings;
    if (!paused) this.#deliverBacklog();
    if (this.#isClosed) return;
    // The address outlives the device's online time, so that the device becomes silent first.
    if (this.#isFresh) this.#idle.allow(this.onlineForMs === undefined ? idleMs : 2 * this.onlineForMs);
    this.#isFresh = false;
    const isReading = this.#backlog.length <= bufferedBytesMax;
    if (isReading !== this.#isReading) this.#wire.setReading?.(isReading);
    this.#isReading = isReading;
    if (this.#end !== undefined && !this.#isBusy && this.#backlogCount === 0) this.close(this.#end);
  }

  #deliverBacklog(): void {
    while (!this.#isBusy && this.#backlog.length > 0) {
      const bytes = this.#backlog.view();
      const [size = 0] = new Uint32Array(bytes.slice(0, 4).buffer);
      this.#backlog.drop(4 + size);
      this.#backlogCount -= 1;
      this.#deliver(bytes.subarray(4, 4 + size));
    }
  }

  #deliver(payload: Uint8Array): void {
    const { hasTopics } = this.#context.settings;
    const outcome = this.#handlers?.onMessage(
      hasTopics ? lineToMessage(payload) : { topic: '', payload, qos: 1, headers: noHeaders },
    );
    if (typeof outcome === 'string') this.#onOutcome(outcome);
    else if (outcome !== undefined) void this.#await(outcome);
  }

  async #await(outcome: Promise<MessageOutcome>): Promise<void> {
    this.#isBusy = true;
    this.#onOutcome(await outcome);
    this.#isBusy = false;
    this.proceed();
  }

  #onOutcome(outcome: MessageOutcome): void {
    if (isAccepted(outcome)) {
      if (!this.#isKnown) this.#wire.stranger?.leave();
      this.#isKnown = true;
      this.#isFresh = true;
    } else if (this.onlineForMs === undefined) {
      if (outcome === 'retry') this.close('overloaded');
      // Stray datagrams must not fill the table of senders.
    } else if (!this.#isKnown && this.#backlogCount === 0) this.close('protocol');
  }

  #onIdle(): void {
    const { paused, idleMs, firstMessageMs } = this.#context.settings;
    if (paused) return this.#idle.allow(idleMs);
    if (!this.#isKnown) {
      this.#context.report(
        'timedOut',
        this.remote,
        `no readable message in ${firstMessageMs} ms: check frame and protocol`,
      );
    }
    return this.close('silent');
  }
}

import type { PayloadView } from '../../../base/payload-view.ts';
import { bytesToText } from '../../../base/text.ts';
import type { RsocketEffects } from './rsocket-effects.ts';
import * as frame from './frame.ts';

import { decodeSetup, isSetupRefusal } from './setup.ts';
import type { RsocketCounters } from './stream.ts';

/** The engine, as `ConnectionFrames` sees it. */
export interface ConnectionHost {
  /** A reusable view through which payload bytes are passed without copying. */
  readonly view: PayloadView;
  readonly counters: RsocketCounters;
  /** `scalebus` for scalebus peers, `composite` for other RSocket peers. */
  readonly metadataForm: 'scalebus' | 'composite';
  readonly streamCount: number;
  /** True if a frame from the peer was read before the current one. */
  readonly hasReceivedFrame: boolean;
  /** Opens the connection after the peer's SETUP, or with `waits` holds it until the owner has decided. */
  beginOpen(waits: boolean): void;
  /** Sends an ERROR and ends the connection. */
  shut(code: number, text: string): void;
  /** The peer ended the connection with an ERROR. */
  endByPeer(code: number, text: string): void;
  /**
   * The peer echoed a flow-control probe of this side: a KEEPALIVE with the number `probe`, which shows how far the
   * peer has read.
   */
  onProbe(probe: number): void;
  /** Responds to a KEEPALIVE by echoing its data. */
  echoKeepAlive(data: Uint8Array): void;
  /** Counts a frame that cannot be read. */
  onMalformed(): void;
}

/**
 * The part of `RsocketEngine` that handles the frames of the connection itself (stream 0): SETUP, KEEPALIVE,
 * METADATA_PUSH and ERROR. In `typeAndFlags`, the upper 6 bits are the frame type and the lower 10 are the flags.
 * Titles in parentheses are sections of the RSocket specification. The responses to illegal frames are listed at the
 * top of `rsocket-engine.ts`.
 */
export class ConnectionFrames {
  readonly #host: ConnectionHost;
  readonly #effects: RsocketEffects;

  readonly #isClient: boolean;

  constructor(host: ConnectionHost, parts: ConnectionParts) {
    this.#host = host;
    this.#effects = parts.effects;

    this.#isClient = parts.isClient;
  }

  /** Handles the first frame, which must be SETUP. */
  onFirstFrame(id: number, typeAndFlags: number, bytes: Uint8Array): void {
    const type = typeAndFlags >>> 10;
    if (this.#isClient || id !== 0 || type !== frame.typeSetup) {
      const { rejectedResume, invalidSetup } = frame.connectionErrorCodes;
      if (type === frame.typeResume && id === 0) this.#host.shut(rejectedResume, 'resume is not supported');
      else this.#host.shut(invalidSetup, 'SETUP must come first');
      return;
    }
    const setup = decodeSetup(bytes);
    const decision = isSetupRefusal(setup) ? setup : this.#effects.onSetup(setup);
    if (typeof decision !== 'string') {
      this.#host.counters.refused += 1;
      this.#host.shut(decision.code, decision.text);
      return;
    }
    this.#host.beginOpen(decision === 'wait');
  }

  /** Handles a later frame of stream 0. */
  onFrame(typeAndFlags: number, bytes: Uint8Array, start: number, end: number): void {
    const at = start + frame.headerBytes;
    const host = this.#host;
    switch (typeAndFlags >>> 10) {
      case frame.typeKeepAlive:
        // A KEEPALIVE has an 8-byte position, followed by its data. The echo of a probe has 4 bytes of data.
        if (end - at < 8) host.onMalformed();
        else if ((typeAndFlags & frame.flagRespond) !== 0) this.#onKeepAlive(bytes.subarray(at + 8, end));
        else if (end - at === 12) host.onProbe(frame.readI32(bytes, at + 8));
        return;

      case frame.typeMetadataPush:
        this.#effects.onMetadataPush(host.view.set(bytes, at, end, end));
        return;
      case frame.typeError:
        this.#onError(bytes, at, end);
        return;
      default:
        this.onUnexpectedFrame(typeAndFlags);
    }
  }

  /** Handles a frame whose type is unknown or not allowed here. */
  onUnexpectedFrame(typeAndFlags: number): void {
    const type = typeAndFlags >>> 10;
    const { counters } = this.#host;
    const isKnown = type >= frame.typeSetup && type <= frame.typeResumeOk;
    if (isKnown) {
      counters.ignored += 1;
      return;
    }
    counters.unknown += 1;
    if ((typeAndFlags & frame.flagIgnore) === 0) {
      this.#host.shut(frame.connectionErrorCodes.connectionError, `frame type ${type} is not known here`);
    }
  }

  #onKeepAlive(data: Uint8Array): void {
    if (data.length <= echoMaxBytes) {
      this.#host.echoKeepAlive(data);
      return;
    }
    this.#host.counters.oversize += 1;
    const text = `a KEEPALIVE with ${data.length} bytes is too long to be answered`;
    this.#host.shut(frame.connectionErrorCodes.connectionError, text);
  }

  #onError(bytes: Uint8Array, at: number, end: number): void {
    if (end - at < 4) {
      this.#host.onMalformed();
      return;
    }
    const code = frame.readI32(bytes, at);
    const { connectionError, connectionClose } = frame.connectionErrorCodes;
    // SETUP and RESUME errors only apply to a client that has received no frame yet (Handling the Unexpected).
    if (code < connectionError && (!this.#isClient || this.#host.hasReceivedFrame)) {
      this.#host.counters.ignored += 1;
      return;
    }
    // After CONNECTION_CLOSE both sides wait for open streams (Error Codes). Scalebus peers have long-lived streams, so
    // they instead wait before they send it.
    if (code === connectionClose && this.#host.metadataForm === 'composite' && this.#host.streamCount > 0) {
      this.#effects.onPeerClosing();
      return;
    }
    this.#host.endByPeer(code, bytesToText(bytes.subarray(at + 4, Math.min(end, at + 4 + errorMessageMaxBytes))));
  }
}

export interface ConnectionParts {
  readonly effects: RsocketEffects;

  readonly isClient: boolean;
}

const errorMessageMaxBytes = 256;

/** Maximum KEEPALIVE data that is echoed. Other libraries send a few bytes, and scalebus probes have four. */
const echoMaxBytes = 1024;

import type { Clock } from '../../base/clock.ts';
import { errorText, readField, withoutCode } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import type { FirmwareOrder } from '../devices/api/device-services.ts';
import type { Files, SignedFile } from '../files/api.ts';
import { dialects } from './firmware-dialects.ts';
import type { DeviceRow } from './machine/device-rows.ts';
import type { RolloutMachine } from './machine/rollout-machine.ts';

/** How long the result of one signing is reused for further orders. */
const reuseMs = 5000;
/** A signed URL stays valid for about this long after the deadline of its order. */
const expiryMarginMs = 60_000;

/**
 * Creates the orders of a rollout, the messages that instruct devices to update. Each has a signed URL, which allows
 * the download of the firmware file for a limited time. The URL is signed when an order is sent, so a device that
 * returns after weeks gets a valid one.
 */
export class SignedFirmware {
  readonly #files: Pick<Files, 'sign'>;
  readonly #clock: Clock;
  readonly #machine: RolloutMachine;
  #signing: Promise<SignedFile | undefined> | undefined;
  /** When the last signing ended. It is `Infinity` while one is in flight, so that callers share it. */
  #signedAt = -Infinity;

  constructor(files: Pick<Files, 'sign'>, clock: Clock, machine: RolloutMachine) {
    this.#files = files;
    this.#clock = clock;
    this.#machine = machine;
  }

  /**
   * Returns the signed file, or `undefined` if it cannot be used. The reason is then in the machine's `fileError`.
   * Never rejects.
   */
  getSignedFile(): Promise<SignedFile | undefined> {
    if (this.#signing === undefined || this.#clock.now() >= this.#signedAt + reuseMs) {
      this.#signedAt = Infinity;
      this.#signing = this.#sign().finally(() => {
        this.#signedAt = this.#clock.now();
      });
    }
    return this.#signing;
  }

  async findOrder(row: DeviceRow): Promise<FirmwareOrder | undefined> {
    const file = await this.getSignedFile();
    if (file === undefined) return undefined;
    const { title, version } = this.#machine.head.settings;
    // `ticket` is the signed part of the URL.
    const { size, sha256, url, ticket } = file;
    return withoutUndefined({ id: this.#machine.orderIdOf(row), title, version, size, sha256, url, ticket });
  }

  async #sign(): Promise<SignedFile | undefined> {
    const machine = this.#machine;
    const { file: name, timeoutMs, protocol } = machine.head.settings;
    try {
      const file = await this.#files.sign(name, { expiresIn: `${timeoutMs + expiryMarginMs}ms` });
      machine.onFile(file.sha256);
      machine.fileError ??= findUrlError(file, dialects[protocol].urlLengthMax);
      return machine.fileError === undefined ? file : undefined;
    } catch (error) {
      const isMissing = readField(error, 'code') === 'not-found';
      machine.fileError = isMissing
        ? `there is no file ${name}: store it with scalebus file put`
        : `the file cannot be read: ${withoutCode(errorText(error))}`;
      return undefined;
    }
  }
}

function findUrlError({ url }: SignedFile, lengthMax: number | undefined): string | undefined {
  if (lengthMax === undefined) return undefined;
  if (url === undefined) return 'these devices download over HTTP: configure a URL for the files of the cluster';
  if (url.length <= lengthMax) return undefined;
  return `the address of the file has ${url.length} characters, and these devices take ${lengthMax}: shorten its name`;
}

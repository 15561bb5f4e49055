import { emptyBytes } from '../../../base/bytes.js';
import type { Clock } from '../../../base/clock.js';
import { ClusterError, errorText } from '../../../base/errors.js';
import type { DeviceServices, FilePart } from '../api/device-services.js';
import type { DeviceClient, DeviceRef, DirectoryAnswer } from '../api/device.js';
import type { ServiceQuestion } from '../api/service-questions.js';
import { refToName } from '../directory/device-name.js';
import type { Provisioner } from '../provisioning/provisioner.js';
import { orderKeyOf } from './online-devices.js';
import { QuestionCapacity } from './question-capacity.js';

/** Max bytes of a file in one response. */
const partBytesMax = 256 * 1024;
/**
 * Max bytes of firmware in one response. ThingsBoard clients request the whole firmware in one message, unless they are
 * given a chunk size.
 */
const wholeBytesMax = 8 * 1024 * 1024;
/** The size that a request reserves in the limiter if its response has no file chunk, or a smaller one. */
const usualBytes = 32 * 1024;

export interface ServiceAnswersDeps {
  readonly clock: Clock;
  /** Loads the services. Called on the first request, so that a node without requests never loads them. */
  readonly load: () => Promise<readonly Partial<DeviceServices>[]>;
  readonly loadProvisioner: () => Promise<Provisioner>;
  readonly reportDrop: (device: DeviceRef, why: string) => void;
}

type Question<Kind> = Extract<ServiceQuestion, { readonly kind: Kind }>;

/** Serves the requests of devices from `DeviceServices`. All gateways of a node share one instance. */
export class ServiceAnswers {
  readonly #deps: ServiceAnswersDeps;
  readonly #capacity: QuestionCapacity;
  #loading: Promise<DeviceServices> | undefined;

  constructor(deps: ServiceAnswersDeps) {
    this.#deps = deps;
    this.#capacity = new QuestionCapacity(deps.clock);
  }

  /**
   * `bytesMax` is the largest chunk that the transport can carry. Rejects with a `ClusterError`, or with whatever a
   * service throws.
   */
  async handle(
    device: DeviceRef,
    question: ServiceQuestion,
    client: DeviceClient,
    bytesMax: number,
  ): Promise<DirectoryAnswer> {
    if (question.kind === 'provision') return this.#provision(device, question, client);
    if (question.kind === 'provision-by-key') {
      // Verify the secret first, so that unauthenticated clients use no capacity.
      const admitted = (await this.#deps.loadProvisioner()).admitByKey(question, client.remote);
      return {
        issued: { accessToken: await this.#capacity.run(orderKeyOf(admitted.device), usualBytes, admitted.enrol) },
      };
    }
    if (question.kind === 'attributes') return this.#readAttributes(device);
    if (question.kind === 'firmware-part') return { part: await this.#readFirmware(device, question, bytesMax) };
    if (question.kind === 'wanted') return { wanted: await this.#run(device, 0, (all) => all.wanted(device)) };
    if (question.kind !== 'file') return { firmware: await this.#run(device, 0, (all) => all.firmware(device)) };
    const { ticket, offset, length } = question;
    checkLength(length, Math.min(bytesMax, partBytesMax));
    return { part: await this.#run(device, length, (all) => all.file(device, { ticket, offset, length })) };
  }

  async #provision(
    device: DeviceRef,
    { secretName }: Question<'provision'>,
    { pass }: DeviceClient,
  ): Promise<DirectoryAnswer> {
    const enrol = pass?.enrol;
    if (enrol === undefined) throw new ClusterError('unauthorized', 'log in with the secret of the product first');
    const secret = await this.#capacity.run(orderKeyOf(device), usualBytes, () => enrol(refToName(device), secretName));
    return { issued: { [secretName]: secret } };
  }

  /**
   * Reads desired values and the pending update, and tolerates failures, so that settings and latest values do not
   * depend on a service. Anything missing here reaches the device as a command.
   */
  async #readAttributes(device: DeviceRef): Promise<DirectoryAnswer> {
    const skip = (error: unknown): undefined => {
      this.#deps.reportDrop(device, `its attributes lack desired values or an update: ${errorText(error)}`);
      return undefined;
    };
    const [wanted, firmware] = await Promise.all([
      this.#run(device, 0, (all) => all.wanted(device)).catch(skip),
      this.#run(device, 0, (all) => all.firmware(device)).catch(skip),
    ]);
    return { wanted, firmware };
  }

  async #readFirmware(device: DeviceRef, question: Question<'firmware-part'>, bytesMax: number): Promise<FilePart> {
    const order = await this.#run(device, 0, (all) => all.firmware(device));
    if (order === undefined) throw new ClusterError('not-found', 'the device has no open update');
    const { ticket, size: fileBytes } = order;
    const { offset, length: asked = fileBytes, title = order.title, version = order.version } = question;
    if (title !== order.title || version !== order.version) {
      throw new ClusterError('invalid-value', 'the open update has another title or version');
    }
    const length = Math.min(asked, fileBytes - offset);
    if (length <= 0) return { bytes: emptyBytes, offset, fileBytes };
    checkLength(length, Math.min(bytesMax, wholeBytesMax));
    return this.#run(device, length, async (all) => {
      const bytes = new Uint8Array(length);
      for (let done = 0; done < length; done += partBytesMax) {
        const wish = { ticket, offset: offset + done, length: Math.min(partBytesMax, length - done) };
        const part = await all.file(device, wish);
        if (part.bytes.length !== wish.length) throw new ClusterError('damaged', 'the file is not that of the update');
        bytes.set(part.bytes, done);
      }
      return { bytes, offset, fileBytes };
    });
  }

  #run<T>(device: DeviceRef, bytes: number, work: (services: DeviceServices) => Promise<T>): Promise<T> {
    this.#loading ??= this.#deps.load().then((parts) => Object.assign({ ...withoutFeatures }, ...parts));
    const loading = this.#loading;
    return this.#capacity.run(orderKeyOf(device), Math.max(bytes, usualBytes), () => loading.then(work));
  }
}

const withoutFeatures: DeviceServices = {
  wanted: async () => ({ version: 0, values: {} }),
  file: () => Promise.reject(new ClusterError('not-found', 'this node serves no files')),
  firmware: async () => undefined,
};

function checkLength(length: number, most: number): void {
  if (length > most) throw new ClusterError('too-large', `ask for at most ${most} bytes at a time`);
}

import { emptyBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { loadOnce } from '../../../base/load-once.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import type { BusApi } from '../../../cluster/bus/api.ts';
import { requestTopic } from '../api/device-topic.ts';
import type { DeviceServices, FilePart } from '../api/device-services.ts';
import type { DeviceRef, DirectoryAnswer } from '../api/device.ts';
import type { DeviceServiceRequest } from '../api/service-requests.ts';
import { refToName } from '../directory/device-name.ts';
import type { Provisioner } from '../provisioning/provisioner.ts';
import { orderKeyOf } from './online-devices.ts';
import { RequestLimiter, requestLimits } from './request-limiter.ts';
import type { SessionClient } from './session-client.ts';

/** Max bytes of a file in one response. */
const chunkBytesMax = 256 * 1024;
/**
 * Max bytes of firmware in one response. ThingsBoard clients request the whole firmware in one message, unless they are
 * given a chunk size.
 */
const firmwareBytesMax = 8 * 1024 * 1024;
/**
 * The limiter bounds the total size of all responses in progress. Each request reserves at least this much of that
 * budget, even if its response has no file data.
 */
const reservedBytesMin = 32 * 1024;

export interface ServiceRequestHandlerDeps {
  readonly clock: Clock;
  readonly bus: Pick<BusApi, 'request'>;
  /** Loads the services. Called on the first request, so that a node without requests never loads them. */
  readonly load: () => Promise<readonly Partial<DeviceServices>[]>;
  readonly loadProvisioner: () => Promise<Provisioner>;
  readonly reportDrop: (device: DeviceRef, why: string) => void;
}

type RequestOfKind<Kind> = Extract<DeviceServiceRequest, { readonly kind: Kind }>;

/**
 * Serves the requests that devices make to the cluster, after the gateway has authorized them. The kinds of request
 * are:
 * - `request`: whatever a service of the program computes. It is a request on the bus.
 * - `wanted`: the desired values, which an operator wants the device to have.
 * - `firmware`: the description of the device's pending firmware update.
 * - `attributes`: both of these in one request, for devices that use the ThingsBoard protocol.
 * - `file`: a chunk of a file. The `ticket` is the signed part of the file's URL, and grants the access.
 * - `firmware-part`: a chunk of the file of the pending update.
 * - `provision` and `provision-by-key`: a secret of the device's own, in exchange for the shared secret of its product.
 *
 * Other features implement the built-in reads as `DeviceServices`, and this class calls them within size and concurrency limits.
 * All gateways of a node share one instance.
 */
export class ServiceRequestHandler {
  readonly #deps: ServiceRequestHandlerDeps;
  readonly #limiter: RequestLimiter;
  /** The limiters of requests on the bus, by tenant, so that a slow responder delays no firmware and no other tenant. */
  readonly #busLimiters = new BoundedMap<string, RequestLimiter>(10_000);
  readonly #load: () => Promise<DeviceServices>;

  constructor(deps: ServiceRequestHandlerDeps) {
    this.#deps = deps;
    this.#limiter = new RequestLimiter(deps.clock);
    this.#load = loadOnce(() => deps.load().then((services) => Object.assign({ ...defaultServices }, ...services)));
  }

  /**
   * `bytesMax` is the largest chunk that the transport can carry. Rejects with a `ClusterError`, or with whatever a
   * service throws.
   */
  async handle(
    device: DeviceRef,
    request: DeviceServiceRequest,
    client: SessionClient,
    bytesMax: number,
  ): Promise<DirectoryAnswer> {
    if (request.kind === 'request') return { output: await this.#requestOnBus(device, request) };
    if (request.kind === 'provision') return this.#provision(device, request, client);
    if (request.kind === 'provision-by-key') {
      // ThingsBoard's form of provisioning, in which the request itself contains the product's key and secret. Verify
      // the secret before entering the limiter, so that unauthenticated clients cannot fill its queue.
      const admitted = (await this.#deps.loadProvisioner()).admitByKey(request, client.remote);
      return {
        issued: { accessToken: await this.#limiter.run(orderKeyOf(admitted.device), reservedBytesMin, admitted.enrol) },
      };
    }
    if (request.kind === 'attributes') return this.#readAttributes(device);
    if (request.kind === 'firmware-part') return { part: await this.#readFirmware(device, request, bytesMax) };
    if (request.kind === 'wanted') {
      return { wanted: await this.#callService(device, 0, (services) => services.wanted(device)) };
    }
    if (request.kind !== 'file') {
      return { firmware: await this.#callService(device, 0, (services) => services.firmware(device)) };
    }
    const { ticket, offset, length } = request;
    checkLength(length, Math.min(bytesMax, chunkBytesMax));
    return {
      part: await this.#callService(device, length, (services) => services.file(device, { ticket, offset, length })),
    };
  }

  async #requestOnBus(
    device: DeviceRef,
    { name, input, timeoutMs = requestLimits.timeoutMs, cancel }: RequestOfKind<'request'>,
  ): Promise<unknown> {
    const { clock, bus } = this.#deps;
    const [tenant, key] = [findTenant(device.product) ?? '', orderKeyOf(device)];
    const limiter = this.#busLimiters.get(tenant) ?? new RequestLimiter(clock);
    this.#busLimiters.set(tenant, limiter);
    const send = async (): Promise<unknown> =>
      (await bus.request(requestTopic(device, name), input, { key, timeoutMs, ...(cancel && { cancel }) })).value;
    return limiter.run(key, reservedBytesMin, send, timeoutMs);
  }

  async #provision(
    device: DeviceRef,
    { secretName }: RequestOfKind<'provision'>,
    { pass }: SessionClient,
  ): Promise<DirectoryAnswer> {
    // Only a client that has logged in with the shared secret of its product gets this function from its login.
    const issueSecret = pass?.enrol;
    if (issueSecret === undefined) {
      throw new ClusterError('unauthorized', 'log in with the secret of the product first');
    }
    const secret = await this.#limiter.run(orderKeyOf(device), reservedBytesMin, () =>
      issueSecret(refToName(device), secretName),
    );
    return { issued: { [secretName]: secret } };
  }

  /**
   * Reads the desired values and the pending update for a ThingsBoard attributes request. The gateway adds the device's
   * settings and latest values to the response. If a service fails, its result is omitted, so that the device still
   * gets the rest. The omitted data reaches the device later as a command.
   */
  async #readAttributes(device: DeviceRef): Promise<DirectoryAnswer> {
    const skip = (error: unknown): undefined => {
      this.#deps.reportDrop(device, `its attributes lack desired values or an update: ${errorText(error)}`);
      return undefined;
    };
    const [desired, firmware] = await Promise.all([
      this.#callService(device, 0, (services) => services.wanted(device)).catch(skip),
      this.#callService(device, 0, (services) => services.firmware(device)).catch(skip),
    ]);
    return { wanted: desired, firmware };
  }

  /** Reads a range of the file of the pending update, in service calls of at most `chunkBytesMax` each. */
  async #readFirmware(device: DeviceRef, request: RequestOfKind<'firmware-part'>, bytesMax: number): Promise<FilePart> {
    const pendingUpdate = await this.#callService(device, 0, (services) => services.firmware(device));
    if (pendingUpdate === undefined) throw new ClusterError('not-found', 'the device has no open update');
    const { ticket, size: fileBytes } = pendingUpdate;
    const {
      offset,
      length: requested = fileBytes,
      title = pendingUpdate.title,
      version = pendingUpdate.version,
    } = request;
    if (title !== pendingUpdate.title || version !== pendingUpdate.version) {
      throw new ClusterError('invalid-value', 'the open update has another title or version');
    }
    const length = Math.min(requested, fileBytes - offset);
    if (length <= 0) return { bytes: emptyBytes, offset, fileBytes };
    checkLength(length, Math.min(bytesMax, firmwareBytesMax));
    return this.#callService(device, length, async (services) => {
      const bytes = new Uint8Array(length);
      for (let readBytes = 0; readBytes < length; readBytes += chunkBytesMax) {
        const range = { ticket, offset: offset + readBytes, length: Math.min(chunkBytesMax, length - readBytes) };
        const part = await services.file(device, range);
        if (part.bytes.length !== range.length) throw new ClusterError('damaged', 'the file is not that of the update');
        bytes.set(part.bytes, readBytes);
      }
      return { bytes, offset, fileBytes };
    });
  }

  /**
   * Calls a service through the limiter. `chunkBytes` is the size of the file chunk in the response, or 0 if there is
   * none.
   */
  #callService<T>(device: DeviceRef, chunkBytes: number, work: (services: DeviceServices) => Promise<T>): Promise<T> {
    const loading = this.#load();
    return this.#limiter.run(orderKeyOf(device), Math.max(chunkBytes, reservedBytesMin), () => loading.then(work));
  }
}

/** The responses for a service that no feature of this node implements. */
const defaultServices: DeviceServices = {
  wanted: async () => ({ version: 0, values: {} }),
  file: () => Promise.reject(new ClusterError('not-found', 'this node serves no files')),
  firmware: async () => undefined,
};

function checkLength(length: number, max: number): void {
  if (length > max) throw new ClusterError('too-large', `ask for at most ${max} bytes at a time`);
}

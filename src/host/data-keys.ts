import { base64ToBytes, bytesToBase64 } from '../base/base64.ts';
import { ClusterError } from '../base/errors.ts';
import { Listeners } from '../base/listeners.ts';
import type { Logger } from '../base/logger.ts';
import type { Cipher, Secrets } from '../base/secrets.ts';
import { bytesToText, textToBytes } from '../base/text.ts';
import type { NodeHealth } from './node-health.ts';

export interface DataKeysDeps {
  readonly nodeName: string;
  readonly secrets: Secrets;
  readonly cipher: Cipher;
  readonly logger: Logger;
  /** Raises the warnings that `scalebus status` shows. */
  readonly health: Pick<NodeHealth, 'raise'>;
}

/** A feature that stores secrets. */
export interface SecretHolder {
  /** Resolves with true if all secrets that this feature is responsible for are encrypted with this key. */
  isConverted(keyId: string): Promise<boolean>;
  /** Encrypts the remaining secrets with this key. Resolves with true if anything was written. */
  convert(keyId: string): Promise<boolean>;
}

/** The cluster-wide decision on which data key a node uses. */
export interface KeyChoice {
  /**
   * Returns the id of the key with which to encrypt new values. Returns `undefined` while some member of the cluster
   * could not decrypt such values.
   */
  keyToWrite(): string | undefined;
  /** Like `keyToWrite`, but for a value that must not stay plain. Throws `incompatible` if there is no such key. */
  requireKey(what: string): string;
  /** Called when a value encrypted with this key is seen. From then on, nothing may be stored as plain text. */
  onUsed(keyId: string): void;
}

/**
 * A node's data keys, which encrypt the secrets that it stores, such as those of devices and resources. A node has
 * several during a key rotation: the option `dataKey`, and earlier keys that still decrypt old values. Methods take a
 * key by its id, which reveals nothing about it. See docs/decisions/0053-secrets-at-rest.md.
 */
export class DataKeys {
  /** The key ids. The first is that of the option `dataKey`. */
  readonly ids: readonly string[];
  /** The features that must encrypt their secrets again when the key changes. */
  readonly holders: Set<SecretHolder> = new Set();
  /**
   * Functions that each erase overwritten values from one of this node's append-only logs, where a secret could
   * otherwise remain as plain text or under an earlier key.
   */
  readonly erasers: Set<() => Promise<void>> = new Set();
  /** Notified by a `SecretHolder` when it receives a value that is not encrypted with the first key. */
  readonly oldValueListeners: Listeners<void> = new Listeners();
  /** Undefined on a node without a data key. */
  keyChoice: KeyChoice | undefined;
  /** True if the node started with a data key to which it has not finished converting its secrets. */
  isConversionPending = false;
  /** Whether a replicated value can reach a disk: that of this node, or of a member that it has had a link to. */
  reachesDisk: () => boolean = () => true;
  readonly #deps: DataKeysDeps;
  readonly #keys = new Map<string, Uint8Array>();
  readonly #reportedMissingIds = new Set<string>();

  constructor(deps: DataKeysDeps, rawKeys: readonly Uint8Array[]) {
    this.#deps = deps;
    for (const key of rawKeys) {
      const derive = (purpose: string): Uint8Array =>
        deps.secrets.hmac(key, textToBytes(`scalebus data key 1 ${purpose}`));
      const id = Array.from(derive('id').subarray(0, 4), (byte) => byte.toString(16).padStart(2, '0')).join('');
      this.#keys.set(id, derive('cipher'));
    }
    this.ids = [...this.#keys.keys()];
  }

  /**
   * Returns the id of the key with which to encrypt a new secret, which `what` names. Throws `incompatible` with the
   * remedy if there is none, because the secret would be stored as plain text.
   */
  requireKey(what: string): string {
    if (this.keyChoice !== undefined) return this.keyChoice.requireKey(what);
    throw toMissingKeyError(what, [this.#deps.nodeName]);
  }

  /**
   * Encrypts with one of `ids`, and returns `ID:BASE64`. `owner` names what the secret belongs to, such as a resource.
   * It is authenticated, so the result can be decrypted only with the same `owner`.
   */
  seal(keyId: string, text: string, owner: string): string {
    const sealed = this.#deps.cipher.seal(this.#getKey(keyId), textToBytes(text), textToBytes(owner));
    this.keyChoice?.onUsed(keyId);
    return `${keyId}:${bytesToBase64(sealed)}`;
  }

  /**
   * Decrypts a value. Throws `incompatible` if this node does not have the key, and `damaged` if the value is corrupt.
   */
  open(sealed: string, owner: string): string {
    const keyId = keyIdOfSealed(sealed);
    // The ciphertext follows the 8 characters of the key id and the colon.
    const plain = this.#deps.cipher.open(this.#getKey(keyId), base64ToBytes(sealed.slice(9)), textToBytes(owner));
    if (plain === undefined) throw new ClusterError('damaged', `the encrypted value of ${owner} is damaged`);
    this.keyChoice?.onUsed(keyId);
    return bytesToText(plain);
  }

  #getKey(id: string): Uint8Array {
    const key = this.#keys.get(id);
    if (key !== undefined) return key;
    const { nodeName, logger, health: concerns } = this.#deps;
    const availableKeys = this.ids.length === 0 ? 'has no data key' : `has only ${this.ids.join(', ')}`;
    const message = `secrets are encrypted with the data key ${id}, and node ${nodeName} ${availableKeys}`;
    const remedy = 'start it with that key as dataKey (SCALEBUS_DATA_KEY), or among earlierDataKeys';
    if (!this.#reportedMissingIds.has(id)) {
      this.#reportedMissingIds.add(id);
      logger.error(`${message}: ${remedy}`);
      concerns.raise({
        check: 'secrets',
        kind: 'stopped',
        subject: `secrets with the key ${id} on node ${nodeName}`,
        message,
        remedy,
      });
    }
    throw new ClusterError('incompatible', `${message}: ${remedy}`);
  }
}

/** The refusal to store the secret that `what` names, because these nodes could not decrypt it. */
export function toMissingKeyError(what: string, nodes: readonly string[]): ClusterError {
  const cause = `storing ${what} needs a data key, which is missing on node ${nodes.join(', ')}`;
  const remedy =
    'generate one with openssl rand -base64 32, keep a copy, and restart all nodes with it as dataKey (SCALEBUS_DATA_KEY)';
  return new ClusterError('incompatible', `${cause}: ${remedy}`);
}

/** Returns the id of the key with which a value was encrypted. */
export function keyIdOfSealed(sealed: string): string {
  return sealed.slice(0, 8);
}

import { defineFeature, type FeatureHost } from '../feature.ts';
import { dataDirectoryCapability } from '../member-traits.ts';
import { dataKeysOf } from '../node-data-keys.ts';
import { storeInitialKey } from './initial-key.ts';
import { KeyAgreement } from './key-agreement.ts';
import { SecretConverter } from './secret-converter.ts';

/** Encrypts all stored secrets of the cluster with one data key. */
export const secrets = defineFeature({
  name: 'secrets',
  onLinked: (host) => {
    const keys = dataKeysOf(host);
    const [key] = keys.ids;
    keys.reachesDisk = watchDisks(host);
    // Without a key, the node may receive replicas of secrets that were never encrypted.
    if (key === undefined) {
      storeInitialKey(host, undefined);
      return;
    }
    const agreement = new KeyAgreement(host, keys.ids);
    keys.keyChoice = agreement;
    const converter = new SecretConverter(host, { keys, agreement, currentKeyId: key });
    host.parts.onStop('secrets', async () => converter.stop());
  },
});

/** A member with a disk still counts while it is away, because it receives its replicas when it returns. */
function watchDisks({ storage, environment, clusterParts: { links } }: FeatureHost): () => boolean {
  let hasSeenDisk = storage !== undefined;
  const check = (): void => {
    hasSeenDisk ||= links.links().some(({ peer }) => peer.capabilities.has(dataDirectoryCapability));
  };
  links.listen(check);
  check();
  return () => hasSeenDisk && environment.isDiskFake?.() !== true;
}

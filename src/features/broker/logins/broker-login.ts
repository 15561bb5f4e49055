import { type BrokerAuthenticate, nextLogin } from '../access.js';
import type { Devices } from '../../devices/api.js';

/** The broker login `devices`: the user is `product/id`, and may use only the topics below that name. */
export function createDeviceLogin(devices: Devices): BrokerAuthenticate {
  return async (attempt) => {
    const { user = '' } = attempt;
    if (!/^[^/+#$]+\/[^/+#]+$/.test(user)) return nextLogin;
    const admission = await devices.authenticate(attempt);
    const isOwn = (topic: string): boolean => topic.startsWith(`${user}/`);
    return admission.kind === 'refused'
      ? admission
      : { ...admission, mayPublish: isOwn, maySubscribe: isOwn, mayRead: isOwn };
  };
}

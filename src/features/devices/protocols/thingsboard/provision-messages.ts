import { isRecord } from '../../../../config/field-errors.ts';
import { textToBytes } from '../../../../base/text.ts';
import type { Decoded, DirectoryAnswer } from '../../api/device.ts';
import { provisionUser } from '../../api/login-pass.ts';
import { isName, payloadError } from '../payloads.ts';
import { defaultProduct } from './gateway-messages.ts';
import { findLooseJson } from './thingsboard-payloads.ts';

/** Maximum size of a provisioning request. It is small, because unauthenticated clients send it. */
const requestBytesMax = 8192;

/**
 * Decodes a ThingsBoard provisioning request, in which a new device exchanges the key and secret of its product for an
 * access token of its own. The key identifies the product. The result is a `more` item: the gateway calls the
 * provisioning service, and `read` builds the response. The device in it is a placeholder, because the real one is not
 * known yet.
 */
export function decodeProvision(payload: Uint8Array): Decoded {
  const body = payload.length > requestBytesMax ? undefined : findLooseJson(payload);
  if (!isRecord(body)) {
    return payloadError(`a request for provisioning is a JSON object of up to ${requestBytesMax} bytes`);
  }
  const { provisionDeviceKey: key, provisionDeviceSecret: secret, credentialsType = 'ACCESS_TOKEN', token = '' } = body;
  const id = body['deviceName'] === '' ? undefined : (body['deviceName'] ?? undefined);
  if (typeof key !== 'string' || typeof secret !== 'string' || (id !== undefined && !isName(id))) {
    return payloadError('give provisionDeviceKey, provisionDeviceSecret, and a deviceName of up to 128 characters');
  }
  // A token chosen by the device could equal that of another device, which would lock out both.
  if (credentialsType !== 'ACCESS_TOKEN' || token !== '') {
    return toResponse({
      error: { code: 'invalid-value', message: 'this server gives only access tokens that it has chosen' },
    });
  }
  const device = { product: defaultProduct, id: provisionUser };
  return { kind: 'more', needs: { device, asks: { kind: 'provision-by-key', key, secret, id } }, read: toResponse };
}

function toResponse({ issued, error }: DirectoryAnswer = {}): Decoded {
  const value =
    issued === undefined
      ? { errorMsg: error?.message, status: error?.code === 'not-found' ? 'NOT_FOUND' : 'FAILURE' }
      : { credentialsValue: issued['accessToken'], credentialsType: 'ACCESS_TOKEN', status: 'SUCCESS' };
  const payload = textToBytes(JSON.stringify(value));
  const message = {
    topic: '/provision/response',
    payload,
    qos: 0,
    headers: {},
    isAnswer: true,
    isPushed: true,
  } as const;
  return { kind: 'send', message };
}

/** Put and Range of etcd over gRPC, with as little client code as possible. The JSON gateway costs the server more. */
import { connect } from 'node:http2';

/** What the load needs of a registry. */
export interface KeyClient {
  put(path: string, value: string): Promise<unknown>;
  /** Reads a key and compares its value. */
  has(path: string, value: string): Promise<boolean>;
}

/** Paths and values must be ASCII and shorter than 128 bytes. The connection ends with the process. */
export function connectEtcdGrpc(port: number): KeyClient {
  const session = connect(`http://127.0.0.1:${port}`);
  const call = async (method: string, ...fields: string[]): Promise<string> =>
    new Promise((resolve, reject) => {
      const message = fields
        .map((text, index) => String.fromCodePoint((index + 1) * 8 + 2, text.length) + text)
        .join('');
      const headers = { ':method': 'POST', ':path': `/etcdserverpb.KV/${method}`, 'content-type': 'application/grpc' };
      const request = session.request(headers).setEncoding('latin1');
      let answer = '';
      request.on('data', (chunk: string) => (answer += chunk)).on('error', reject);
      request.on('end', () => (answer === '' ? reject(new Error(`etcd refused ${method}`)) : resolve(answer)));
      request.end(`\0\0\0\0${String.fromCodePoint(message.length)}${message}`, 'latin1');
    });
  return {
    put: async (path, value) => call('Put', path, value),
    has: async (path, value) => (await call('Range', path)).includes(value),
  };
}

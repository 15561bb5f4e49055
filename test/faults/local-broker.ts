import { connect, type IClientOptions, type MqttClient } from 'mqtt';

/** Each machine has a loopback of its own, so all brokers have this address. */
export const brokerAddress = '127.0.0.1:1883';

/** A client of the broker on this machine. Its errors go to the log of the node. */
export function connectToBroker(options: IClientOptions): MqttClient {
  return connect(`mqtt://${brokerAddress}`, options).on('error', (error) =>
    process.stdout.write(`${options.clientId}: ${error.message}\n`),
  );
}

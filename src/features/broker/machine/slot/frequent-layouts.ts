/**
 * Hand-written binary encodings (_layouts_) for what MQTT brokers send each other for every message of a persistent
 * session. They access fields by name, which avoids the loop and the dynamic property lookup of the generic layouts in
 * `layout.ts`. An optional field is preceded by a byte that is 1 if it is present, and 0 otherwise.
 */
import type { SlotResponse, Command, NumberedCommand, SendNotice, SlotRoute } from './commands.ts';
import { bytes, flag, type Layout, oneOf, text } from './layout.ts';
import { serialLayout, termsLayout } from './records.ts';

/** The command `publish`. */
export const publishLayout: Layout<Extract<Command, { kind: 'publish' }>> = {
  write: (writer, { message, job }) => {
    writer.block(message);
    writer.u8(job === undefined ? 0 : 1);
    if (job !== undefined) serialLayout.write(writer, job);
  },
  read: (reader) => ({
    kind: 'publish',
    message: bytes.read(reader),
    job: reader.u8() === 0 ? undefined : serialLayout.read(reader),
  }),
};

const packetLayout = oneOf('puback', 'pubrec', 'pubcomp');

/** The command `acknowledge`. */
export const acknowledgeLayout: Layout<Extract<Command, { kind: 'acknowledge' }>> = {
  write: (writer, { clientId, connection, packet, packetId, code }) => {
    writer.text(clientId);
    writer.text(connection);
    packetLayout.write(writer, packet);
    writer.varint(packetId);
    writer.varint(code);
  },
  read: (reader) => ({
    kind: 'acknowledge',
    clientId: text.read(reader),
    connection: text.read(reader),
    packet: packetLayout.read(reader),
    packetId: reader.varint(),
    code: reader.varint(),
  }),
};

/** The notice `send`. */
export const sendLayout: Layout<SendNotice> = {
  write: (writer, { connection, place, previous, packetId, dup, terms, message }) => {
    writer.text(connection);
    writer.varint(place);
    writer.varint(previous);
    writer.varint(packetId);
    writer.u8(dup ? 1 : 0);
    termsLayout.write(writer, terms);
    writer.u8(message === undefined ? 0 : 1);
    if (message !== undefined) writer.block(message);
  },
  read: (reader) => ({
    kind: 'send',
    connection: text.read(reader),
    place: reader.varint(),
    previous: reader.varint(),
    packetId: reader.varint(),
    dup: flag.read(reader),
    terms: termsLayout.read(reader),
    message: reader.u8() === 0 ? undefined : bytes.read(reader),
  }),
};

/** The response `done`. */
export function createDoneLayout(routeLayout: Layout<SlotRoute>): Layout<Extract<SlotResponse, { kind: 'done' }>> {
  return {
    write: (writer, { code, route }) => {
      writer.varint(code);
      writer.u8(route === undefined ? 0 : 1);
      if (route !== undefined) routeLayout.write(writer, route);
    },
    read: (reader) => ({
      kind: 'done',
      code: reader.varint(),
      route: reader.u8() === 0 ? undefined : routeLayout.read(reader),
    }),
  };
}

/** A command with its number and its slot. */
export function createNumberedLayout(commandLayout: Layout<Command>): Layout<NumberedCommand> {
  return {
    write: (writer, { number, slot, command }) => {
      writer.varint(number);
      writer.varint(slot);
      commandLayout.write(writer, command);
    },
    read: (reader) => ({ number: reader.varint(), slot: reader.varint(), command: commandLayout.read(reader) }),
  };
}

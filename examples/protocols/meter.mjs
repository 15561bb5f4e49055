// A frame is: AA, type, length of the body, body, checksum. The checksum is the XOR of all bytes before it.
const [login, report, command, reply, answer] = [1, 2, 3, 4, 0x80];

const checksum = (bytes) => bytes.reduce((sum, byte) => sum ^ byte, 0);

function frameOf(type, ...body) {
  const bytes = [0xaa, type, body.length, ...body];
  return Uint8Array.of(...bytes, checksum(bytes));
}

export const protocol = {
  product: 'meter',
  frame: { length: { at: 2, bytes: 1, adds: 1 } },
  needsLogin: true,

  decode(frame, { view }) {
    if (frame[0] !== 0xaa || checksum(frame) !== 0) throw new Error('wrong checksum');
    switch (frame[1]) {
      case login: {
        const secret = new TextDecoder().decode(frame.subarray(7, -1));
        return { device: view.getUint32(3), login: { secret, refusal: frameOf(answer, 1) }, send: frameOf(answer, 0) };
      }
      case report:
        return { properties: { volts: view.getUint16(3) / 10, watts: view.getInt16(5) }, send: frameOf(answer, 0) };
      case reply:
        return { reply: { id: frame[3], output: { on: frame[4] === 1 } } };
      default:
        throw new Error(`unknown type ${frame[1]}`);
    }
  },

  encode({ name, input, sequence }) {
    if (name !== 'relay' || typeof input !== 'boolean') throw new Error('a meter has the command relay: true or false');
    const id = sequence % 256;
    return { id, frame: frameOf(command, id, Number(input)) };
  },
};

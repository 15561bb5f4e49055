/**
 * How long `end()` waits for the other side to read the remaining bytes and close too. After that, the connection is
 * destroyed.
 */
export const lingerDefaultMs = 5000;

/**
 * Size of a receive buffer. One system call reads many frames. Reusing the buffer saves a third of a receiver's CPU
 * time, compared with allocating one for each read.
 */
export const receiveBufferBytes: number = 256 * 1024;

/**
 * Time budget for reading in one event loop turn. It is large enough for a burst of 8,192 responses, which takes at
 * least 6 ms to read, and about 8% longer if it is split over two turns.
 */
export const readingMsMax: number = 25;

/** Bytes that a paused connection still reads, so that it detects a close that follows them. */
export const pausedBytesMax: number = 64 * 1024;

/**
 * Read settings for device connections. Devices are numerous and send small messages, so their buffers are small. The
 * read budget per turn is short, because each turn accepts only one new connection per listening socket.
 */
export const deviceReading = { receiveBytesMax: 16_384, readingMsMax: 4 } as const;

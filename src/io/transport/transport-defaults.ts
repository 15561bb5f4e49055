/** How long `end()` waits until the other side has taken the rest and closed too. After it the connection is destroyed. */
export const lingerDefaultMs = 5000;

/**
 * Size of a receive buffer. One system call takes many frames. Reusing the buffer saves a third of a receiver's processor time, compared
 * with a new buffer for each read.
 */
export const receiveBufferBytes: number = 256 * 1024;

/**
 * Time that reading may take in one turn of the event loop. 8,192 answers that come at once take at least 6 ms; interrupted in the middle
 * they take a twelfth more.
 */
export const readingMsMax: number = 25;

/** Bytes that a paused connection still reads, so that it notices an end behind them. */
export const pausedBytesMax: number = 64 * 1024;

/**
 * Devices are many and send small messages, so their buffers are small. The time for reading in a turn is short, because each turn also
 * accepts only one new connection on each listening socket.
 */
export const deviceReading = { receiveBytesMax: 16_384, readingMsMax: 4 } as const;

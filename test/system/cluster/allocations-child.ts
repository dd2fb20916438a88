/*
 * Preloaded into a member. Counts the bytes of the buffers that JavaScript allocates, and prints
 * the sum on SIGURG. The native allocations of sockets and of LevelDB are not counted.
 */

let allocatedBytes = 0;
let reports = 0;

for (const name of ['alloc', 'allocUnsafe', 'allocUnsafeSlow', 'concat', 'from']) {
  const allocate = Reflect.get(Buffer, name) as (...args: unknown[]) => Buffer;
  Reflect.set(Buffer, name, (...args: unknown[]) => {
    // One of these functions can call another, which must not count twice.
    const before = allocatedBytes;
    const buffer = allocate(...args);
    const isView = args[0] instanceof ArrayBuffer;
    allocatedBytes = before + (isView ? 0 : buffer.length);
    return buffer;
  });
}

process.on('SIGURG', () => console.log(`report ${++reports}: ${allocatedBytes} bytes`));

// The preload of emulated-limit.ts. A member's thread inherits it, because its name is like that of Yarn's.
process.constrainedMemory = () => Number(process.env.QUORATE_EMULATED_LIMIT_BYTES);

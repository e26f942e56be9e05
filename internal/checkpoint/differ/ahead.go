package differ

import "encoding/binary"

// ahead, in a block's length, says that the block stands for nothing in the stream, and only brings
// the store up to date. Releases up to bbf56c3f send such blocks between two checkpoints. This one
// only reads them, because those of a few VMs fill the link.
const ahead = 1 << 29

// IsAhead says, of a block's head, that what the block decodes to is no part of the stream.
func IsAhead(head []byte) bool { return binary.BigEndian.Uint32(head)&(asIs|ahead) == ahead }

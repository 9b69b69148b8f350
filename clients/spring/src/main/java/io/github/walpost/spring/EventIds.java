package io.github.walpost.spring;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.time.Instant;
import java.util.UUID;

/** Creates event ids that sort by time. */
public final class EventIds {
    private EventIds() {}

    /** Returns a new UUID of version 7. */
    public static UUID generate() {
        UUID random = UUID.randomUUID();
        return compose(Instant.now(), 7, random.getMostSignificantBits(), random.getLeastSignificantBits());
    }

    /**
     * Returns a UUID of version 8 that depends only on the time and the key, and equals that of {@code outbox.DeriveID} in Go.
     * Pass the time of the command that causes the event, not that of the attempt.
     */
    public static UUID derive(Instant at, String key) {
        try {
            ByteBuffer hash = ByteBuffer.wrap(MessageDigest.getInstance("SHA-256").digest(key.getBytes(StandardCharsets.UTF_8)));
            return compose(at, 8, hash.getLong(), hash.getLong());
        } catch (NoSuchAlgorithmException e) {
            throw new IllegalStateException(e);
        }
    }

    private static UUID compose(Instant at, int version, long high, long low) {
        return new UUID(at.toEpochMilli() << 16 | version << 12 | high & 0xfff, Long.MIN_VALUE | low & 0x3fff_ffff_ffff_ffffL);
    }
}

package io.github.walpost.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;

import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.UUID;
import java.util.regex.Pattern;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.junit.jupiter.api.Test;
import org.springframework.core.io.ClassPathResource;

class EventTest {
    @Test
    void generatedIdsHaveTheCurrentTime() {
        long before = System.currentTimeMillis();
        UUID id = EventIds.generate();
        assertThat(id.version()).isEqualTo(7);
        assertThat(id.variant()).isEqualTo(2);
        assertThat(id.getMostSignificantBits() >>> 16).isBetween(before, System.currentTimeMillis());
    }

    /** The expected ids come from outbox.DeriveID. */
    @Test
    void derivedIdsEqualThoseOfGo() {
        assertThat(received(Instant.parse("2026-03-04T05:06:07.891234Z")).deriveId("billing/é")).hasToString("019cb73d-3593-89f1-bbde-5e655e381223");
        assertThat(received(null).deriveId("billing/é")).hasToString("c77cedd3-2800-89f1-bbde-5e655e381223");
    }

    private static OutboxMessage received(Instant occurredAt) {
        UUID id = UUID.fromString("0195f3a0-0000-7000-8000-000000000001");
        return new OutboxMessage(id, "order", "1", "OrderPlaced", null, null, 1, occurredAt, null, "orders", new RecordHeaders());
    }

    @Test
    void commonMistakesAreRefused() {
        assertThatIllegalArgumentException().isThrownBy(() -> TestService.placed("1").withVersion(0));
        assertThatIllegalArgumentException().isThrownBy(() -> OutboxEvent.of("order", null, "OrderPlaced", 1));
        assertThatIllegalArgumentException().isThrownBy(() -> OutboxEvent.of("order", 1, "OrderPlaced", " {\"amount\":\n1}"));
    }

    @Test
    void theBundledSqlHasTheRequiredVersion() throws Exception {
        String script = new ClassPathResource("walpost/consumer.sql").getContentAsString(StandardCharsets.UTF_8);
        assertThat(Pattern.compile("function \\S*walpost_version_(\\d+)").matcher(script).results().mapToInt(match -> Integer.parseInt(match.group(1))).max())
                .hasValue(ConsumerSql.VERSION);
    }
}

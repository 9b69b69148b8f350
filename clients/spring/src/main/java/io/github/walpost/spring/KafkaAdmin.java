package io.github.walpost.spring;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.function.Function;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AdminClientConfig;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.errors.InterruptException;
import org.apache.kafka.common.errors.TimeoutException;
import org.jspecify.annotations.Nullable;
import org.springframework.util.Assert;

/**
 * A consumer's admin client, which is replaced after a timeout, so that it finds brokers that have moved.
 * The client's own recovery is off, because it logs thousands of lines a second while Kafka is down.
 */
final class KafkaAdmin {
    private final Map<String, Object> config;
    private @Nullable Admin client;
    private boolean closed;

    KafkaAdmin(Map<String, Object> consumerConfig, String clientId) {
        config = new HashMap<>(consumerConfig);
        config.put(AdminClientConfig.CLIENT_ID_CONFIG, clientId);
        config.put(AdminClientConfig.METADATA_RECOVERY_STRATEGY_CONFIG, "none");
    }

    /** Waits for a request's result, and throws Kafka's exception if it fails. */
    <T> T ask(Function<Admin, KafkaFuture<T>> request) {
        Admin used = connect();
        try {
            return request.apply(used).get();
        } catch (InterruptedException e) {
            throw new InterruptException(e);
        } catch (ExecutionException e) {
            if (e.getCause() instanceof TimeoutException) {
                discard(used);
            }
            throw e.getCause() instanceof KafkaException cause ? cause : new KafkaException(e.getCause());
        }
    }

    private synchronized Admin connect() {
        Assert.state(!closed, "The consumer has stopped");
        if (client == null) {
            client = Admin.create(config);
        }
        return client;
    }

    private synchronized void discard(@Nullable Admin used) {
        if (used != null && used == client) {
            client = null;
            used.close(Duration.ZERO);
        }
    }

    synchronized void close() {
        closed = true;
        discard(client);
    }
}

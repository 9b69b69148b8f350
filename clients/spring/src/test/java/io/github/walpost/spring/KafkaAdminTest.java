package io.github.walpost.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatExceptionOfType;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.errors.TimeoutException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.slf4j.LoggerFactory;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;

class KafkaAdminTest {
    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void anOutageReplacesTheClientAndDoesNotFloodTheLog(CapturedOutput log) throws IOException {
        KafkaAdmin admin;
        try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            admin = new KafkaAdmin(Map.of("bootstrap.servers", "127.0.0.1:" + socket.getLocalPort()), "outage");
        }
        Logger logger = (Logger) LoggerFactory.getLogger("org.apache.kafka.clients.admin");
        logger.setLevel(Level.INFO);
        try {
            Admin first = admin.ask(KafkaFuture::completedFuture);
            assertThat(admin.<Admin>ask(KafkaFuture::completedFuture)).isSameAs(first);
            assertThatExceptionOfType(TimeoutException.class)
                    .isThrownBy(() -> admin.ask(client -> client.listTopics(new ListTopicsOptions().timeoutMs(2000)).names()));
            assertThat(admin.<Admin>ask(KafkaFuture::completedFuture)).isNotSameAs(first);
        } finally {
            admin.close();
            logger.setLevel(null);
        }
        assertThat(log.getAll().lines().filter(line -> line.contains("clientId=outage")).count()).isBetween(1L, 50L);
        assertThatIllegalStateException().isThrownBy(() -> admin.ask(KafkaFuture::completedFuture));
    }
}

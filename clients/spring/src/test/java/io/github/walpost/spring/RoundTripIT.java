package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.PATIENCE;
import static io.github.walpost.spring.TestService.placed;
import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import jakarta.persistence.EntityManager;
import java.io.FilterInputStream;
import java.io.FilterOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.Socket;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.IntStream;
import javax.net.SocketFactory;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.jdbc.core.JdbcTemplate;

/** Counts the round trips to PostgreSQL from one call of a listener to the next. The listener inserts one row. */
class RoundTripIT {
    private static final int EVENTS = 40;
    private static final ThreadLocal<Integer> TRIPS = ThreadLocal.withInitial(() -> 0);

    /** Counts each read that follows a write. */
    public static class CountingSockets extends SocketFactory {
        @Override
        public Socket createSocket() {
            return new Socket() {
                private boolean written;

                @Override
                public OutputStream getOutputStream() throws IOException {
                    return new FilterOutputStream(super.getOutputStream()) {
                        @Override
                        public void write(byte[] bytes, int offset, int length) throws IOException {
                            written = true;
                            out.write(bytes, offset, length);
                        }
                    };
                }

                @Override
                public InputStream getInputStream() throws IOException {
                    return new FilterInputStream(super.getInputStream()) {
                        @Override
                        public int read(byte[] bytes, int offset, int length) throws IOException {
                            TRIPS.set(TRIPS.get() + (written ? 1 : 0));
                            written = false;
                            return in.read(bytes, offset, length);
                        }
                    };
                }
            };
        }

        @Override
        public Socket createSocket(String host, int port) {
            throw new UnsupportedOperationException();
        }

        @Override
        public Socket createSocket(String host, int port, InetAddress localHost, int localPort) {
            throw new UnsupportedOperationException();
        }

        @Override
        public Socket createSocket(InetAddress host, int port) {
            throw new UnsupportedOperationException();
        }

        @Override
        public Socket createSocket(InetAddress host, int port, InetAddress localHost, int localPort) {
            throw new UnsupportedOperationException();
        }
    }

    static class Listener {
        final List<Integer> trips = new CopyOnWriteArrayList<>();

        @Autowired
        private JdbcTemplate jdbc;

        @Autowired
        private ObjectProvider<EntityManager> jpa;

        @OutboxListener("OrderPlaced")
        void bill(OutboxMessage event) {
            trips.add(TRIPS.get());
            TRIPS.set(0);
            TestService.Invoice invoice = new TestService.Invoice();
            invoice.id = event.aggregateId();
            jpa.stream().findFirst().ifPresentOrElse(entities -> entities.persist(invoice), () -> jdbc.update("insert into invoice values (?)", invoice.id));
        }
    }

    @ParameterizedTest
    @CsvSource({"false, 1, 3", "true, 1, 4", "false, 20, 1", "true, 20, 1"})
    void onlyJpasGuardCostsAFurtherRoundTrip(boolean jpa, int batch, int expected) throws Exception {
        TestTopic topic = TestTopic.create(1);
        topic.send(0, IntStream.range(0, EVENTS).mapToObj(n -> placed("order " + n)).toList());
        TestService.with(jpa).withPropertyValues(topic.consumer("batch=" + batch)).withBean(Listener.class)
                .withPropertyValues("spring.datasource.hikari.data-source-properties.socketFactory=" + CountingSockets.class.getName()).run(context -> {
            context.getBean(JdbcTemplate.class).execute("create table if not exists invoice (id text)");
            context.getBean(OutboxConsumers.class).start();
            List<Integer> trips = context.getBean(Listener.class).trips;
            await().atMost(PATIENCE).until(() -> trips.size() == EVENTS);
            assertThat(trips.stream().sorted().toList().get(EVENTS / 2)).as("the median of %s", trips).isEqualTo(expected);
        });
    }
}

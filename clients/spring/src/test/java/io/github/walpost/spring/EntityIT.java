package io.github.walpost.spring;

import static io.github.walpost.spring.TestService.inTransaction;
import static io.github.walpost.spring.TestService.placed;
import static io.github.walpost.spring.TestService.select;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;

import jakarta.persistence.Entity;
import jakarta.persistence.EntityListeners;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.PostLoad;
import jakarta.persistence.PostPersist;
import jakarta.persistence.PostRemove;
import jakarta.persistence.PostUpdate;
import jakarta.persistence.PrePersist;
import jakarta.persistence.PreRemove;
import jakarta.persistence.PreUpdate;
import jakarta.persistence.Table;
import java.util.List;
import java.util.stream.IntStream;
import org.hibernate.SessionFactory;
import org.junit.jupiter.api.Test;
import org.springframework.data.domain.AbstractAggregateRoot;
import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.data.jpa.repository.NativeQuery;
import org.springframework.data.jpa.repository.config.EnableJpaRepositories;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;

/** Checks the ways in which a JPA service emits: from callbacks, from aggregates, and in an import. */
class EntityIT {
    @Entity
    @Table(name = "account")
    static class Account {
        static Outbox outbox;
        static JdbcTemplate jdbc;

        @Id
        String id = "ann";
        long balance;

        /** Emits an event, and then one with the balance that the table had at that time. */
        private void emit(String callback) {
            outbox.emit("account", id, callback, 0);
            outbox.emit("stored", id, callback + " " + jdbc.queryForList("select balance from account", Long.class), 0);
        }

        @PrePersist
        void prePersist() {
            emit("PrePersist");
        }

        @PostPersist
        void postPersist() {
            emit("PostPersist");
        }

        @PostLoad
        void postLoad() {
            emit("PostLoad");
        }

        @PreUpdate
        void preUpdate() {
            emit("PreUpdate");
        }

        @PostUpdate
        void postUpdate() {
            emit("PostUpdate");
        }

        @PreRemove
        void preRemove() {
            emit("PreRemove");
        }

        @PostRemove
        void postRemove() {
            emit("PostRemove");
        }
    }

    @Test
    void everyCallbackEmitsOnceAndThoseAfterAWriteFollowItDespiteBatching() {
        TestService.withJpa().withPropertyValues("test.entity=" + Account.class.getName(), "spring.jpa.properties.hibernate.jdbc.batch_size=50").run(context -> {
            Account.outbox = context.getBean(Outbox.class);
            Account.jdbc = context.getBean(JdbcTemplate.class);
            EntityManager entities = context.getBean(EntityManager.class);
            inTransaction(context, () -> entities.persist(new Account()));
            inTransaction(context, () -> entities.find(Account.class, "ann").balance = 100);
            inTransaction(context, () -> {
                entities.remove(entities.find(Account.class, "ann"));
                Account.outbox.emit("stored", "ann", "Closed", 0);
            });
            assertThat(select(context, "select event_type from outbox_events where aggregate_type = 'stored' order by seq")).containsExactly(
                    "PrePersist []", "PostPersist [0]", "PostLoad [0]", "PreUpdate [0]", "PostUpdate [100]",
                    "PostLoad [100]", "PreRemove [100]", "PostRemove []", "Closed");
        });
    }

    @Entity
    @Table(name = "parcel")
    @EntityListeners(ParcelEvents.class)
    static class Parcel {
        @Id
        String id = "1";
    }

    /** Hibernate creates this listener while it starts, which is before the transaction manager exists. */
    record ParcelEvents(Outbox outbox) {
        @PostPersist
        void emitSent(Parcel parcel) {
            outbox.emit("parcel", parcel.id, "Sent", 0);
        }
    }

    @Test
    void anEntityListenerMayInjectTheOutbox() {
        TestService.withJpa().withPropertyValues("test.entity=" + Parcel.class.getName()).run(context -> {
            inTransaction(context, () -> context.getBean(EntityManager.class).persist(new Parcel()));
            assertThat(select(context, "select event_type from outbox_events")).containsExactly("Sent");
        });
    }

    @Test
    void anUnknownTransactionManagerFailsTheStartOfAWriter() {
        TestService.withJdbc().withPropertyValues("walpost.outbox.transaction-manager=missing").withBean(ParcelEvents.class)
                .run(context -> assertThat(context).getFailure().hasMessageContaining("'missing'"));
    }

    @Entity
    @Table(name = "purchase")
    static class Purchase extends AbstractAggregateRoot<Purchase> {
        @Id
        String id;

        Purchase place(String id) {
            this.id = id;
            return andEvent(placed(id));
        }
    }

    interface Purchases extends JpaRepository<Purchase, String> {
        @Transactional(propagation = Propagation.REQUIRES_NEW, isolation = Isolation.SERIALIZABLE)
        @NativeQuery("select current_setting('transaction_isolation')")
        String readLevelApart();

        @Transactional(isolation = Isolation.SERIALIZABLE)
        @NativeQuery("select current_setting('transaction_isolation')")
        String readLevelJoined();
    }

    @EnableJpaRepositories(considerNestedRepositories = true)
    static class Repositories {}

    @Test
    void anAggregatesRegisteredEventFollowsItsChangeInOneTransaction() {
        TestService.withJpa().withPropertyValues("test.entity=" + Purchase.class.getName()).withUserConfiguration(Repositories.class).run(context -> {
            context.getBean(Purchases.class).save(new Purchase().place("1"));
            assertThat(select(context, "select aggregate_id from outbox_events o join purchase p on p.xmin = o.xmin "
                    + "where p.cmin::text::int < o.cmin::text::int")).containsExactly("1");
        });
    }

    record LevelReader(Purchases purchases) {
        @OutboxListener({"Apart", "Joined"})
        void read(OutboxMessage event) {
            purchases.save(new Purchase().place(event.type().equals("Apart") ? purchases.readLevelApart() : purchases.readLevelJoined()));
        }
    }

    @Test
    void aListenersRepositoryGetsItsIsolationOnlyInATransactionOfItsOwn() {
        TestService.withJpa().withPropertyValues("test.entity=" + Purchase.class.getName(), "walpost.consumers.billing.topics=orders")
                .withUserConfiguration(Repositories.class, LevelReader.class).run(context -> {
            OutboxTester tester = context.getBean(OutboxTester.class);
            tester.deliver(OutboxEvent.of("order", "1", "Apart", 1));
            assertThatIllegalStateException().isThrownBy(() -> tester.deliver(OutboxEvent.of("order", "2", "Joined", 1))).withMessageContaining("readLevelJoined");
            assertThat(select(context, "select id from purchase")).containsExactly("serializable");
        });
    }

    @Test
    void anImportFlushesOnceAndKeepsItsOrder() {
        TestService.withJpa().withPropertyValues("spring.jpa.properties.hibernate.generate_statistics=true").run(context -> {
            List<OutboxEvent> events = IntStream.range(0, 300).mapToObj(n -> placed("order " + n)).toList();
            inTransaction(context, () -> {
                for (OutboxEvent event : events) {
                    TestService.Invoice invoice = new TestService.Invoice();
                    invoice.id = event.aggregateId();
                    context.getBean(EntityManager.class).persist(invoice);
                }
                assertThat(context.getBean(Outbox.class).emitAll(events))
                        .isEqualTo(events.stream().map(OutboxEvent::id).toList())
                        .isEqualTo(context.getBean(OutboxTester.class).emitted().stream().map(OutboxEvent::id).toList());
                assertThat(context.getBean(EntityManagerFactory.class).unwrap(SessionFactory.class).getStatistics().getFlushCount()).isOne();
            });
            assertThat(select(context, "select (select max(cmin::text::int) from invoice) < min(cmin::text::int) from outbox_events")).containsExactly("t");
        });
    }
}

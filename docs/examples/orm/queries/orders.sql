-- name: CreateOrder :exec
insert into orders (id) values ($1);

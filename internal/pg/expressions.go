package pg

// The server's own functions can run code of another role, and the catalogue does not say which ones do:
// satisfies_hash_partition evaluates the partition key of any table whose number it gets. So on the table of a less
// trusted owner, an expression may consist only of what these lists name. Add nothing that takes a query or the name
// or number of an object, that looks for a cast or an operator, or that checks a domain.
const (
	plainNodes = `'{VAR,CONST,FUNCEXPR,OPEXPR,SCALARARRAYOPEXPR,DISTINCTEXPR,NULLIFEXPR,BOOLEXPR,NULLTEST,BOOLEANTEST,CASEEXPR,CASEWHEN,
  CASETESTEXPR,COALESCEEXPR,COLLATEEXPR,ARRAYEXPR,RELABELTYPE,COERCEVIAIO,ARRAYCOERCEEXPR,
  ARRAY,CASE,WHEN,COALESCE,COLLATE}'::text[]` // the last line has the names of PostgreSQL 14
	plainFunctions = `'{abs,btrim,char_length,concat,convert_to,date_trunc,getdatabaseencoding,hashtext,isfinite,json_typeof,jsonb_path_exists,
  jsonb_typeof,left,length,lower,md5,octet_length,pg_column_compression,pg_column_size,sha256,substr,timezone,upper}'::name[]`
	// Operators and casts may take these types, and a conversion may give them.
	plainTypes = `'{bool,int2,int4,int8,numeric,float8,text,varchar,bpchar,name,bytea,uuid,date,timestamp,timestamptz,interval,json,jsonb,
  text[],varchar[],int8[],anyenum}'::regtype[]::oid[]`
)

// unknownExpression gives the first expression that the lists do not allow, in the form of SchemaOwners.
//
// It reads the trees that the server has stored, where each call is a number. Constants are bytes there, so no text
// can hide a part. Objects with a number below 16384 came with the server, and language 12 is "internal": a function
// in SQL would look for casts. PostgreSQL 13 has no column stxexprs, so that is read through JSON.
const unknownExpression = reachedTables + `,
owner as (select rolname from reached join pg_class c on c.oid = id join others o on o.oid = relowner where true` + powerful + ` order by 1 limit 1),
trees (class, id, col, tree) as (
  select 'pg_class'::regclass::oid, indexrelid, 0, concat(indexprs, ' ', indpred) from reached join pg_index on indrelid = id
  union all select 'pg_constraint'::regclass, k.oid, 0, conbin::text from reached join pg_constraint k on conrelid = id
  union all select 'pg_statistic_ext'::regclass, s.oid, 0, to_jsonb(s) ->> 'stxexprs' from reached join pg_statistic_ext s on stxrelid = id
  union all select 'pg_class'::regclass, id, 0, partexprs::text from reached join pg_partitioned_table on partrelid = id
  union all select 'pg_class'::regclass, id, adnum, adbin::text from reached join pg_attrdef on adrelid = id
    join pg_attribute on attrelid = id and attnum = adnum where attgenerated <> ''),
unknown (class, id, col, what) as (
  select class, id, col, 'an expression of kind ' || m[1] from owner, trees, regexp_matches(tree, '[{]([A-Z_0-9]+)', 'g') m
   where m[1] <> all (` + plainNodes + `)
  union all select class, id, col, 'a cast to ' || m[1]::oid::regtype::text from owner, trees, regexp_matches(tree, ':resulttype ([0-9]+)', 'g') m
   where m[1]::oid <> all (` + plainTypes + `)
  union all select class, id, col, 'operator ' || m[1]::oid::regoperator::text from owner, trees, regexp_matches(tree, ':opno ([0-9]+)', 'g') m
   where (select o.oid < 16384 and prolang = 12 and proargtypes::oid[] <@ ` + plainTypes + `
            from pg_operator o join pg_proc p on p.oid = oprcode where o.oid = m[1]::oid) is not true
  union all select class, id, col, 'function ' || m[1]::oid::regproc::text from owner, trees, regexp_matches(tree, ':funcid ([0-9]+)', 'g') m
   where (select p.oid < 16384 and prolang = 12 and (proname = any (` + plainFunctions + `)
                 or exists (select from pg_cast k where k.oid < 16384 and castfunc = p.oid and array[castsource, casttarget] <@ ` + plainTypes + `))
            from pg_proc p where p.oid = m[1]::oid) is not true)
select regexp_replace(o.type || ' ' || o.identity || ' uses ' || what || ', which walpost cannot verify as safe: table ' || $1
         || ' could run code of role ' || quote_ident(rolname) || ' with the privileges of ' || current_user, '[\x01-\x1f\x7f-\x9f]', '?', 'g'), ''
  from (select * from unknown order by class, id, col, what desc limit 1) first, owner, pg_identify_object(class, id, col) o`
